package human

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"
)

func TestRedactPath(t *testing.T) {
	for target, want := range map[string]string{
		"/":                              "/",
		"/blog/how-we-moved-to-go/":      "/blog/how-we-moved-to-go/",
		"/wiki/Special:Search?q=secret":  "/wiki/Special:Search",
		"/wp-admin/admin-ajax.php":       "/wp-admin/admin-ajax.php",
		"/API/cart;jsessionid=AB/pay":    "/API/cart/pay",
		"/api/v2/oauth2/k7":              "/api/v2/oauth2/*",
		"/%E5%95%86%E5%93%81/%1B%5B":     "/商品/*",
		"/orders/17/edit":                "/orders/*/edit",
		"/reset/kTzQwHbXeRmJvLpYcNsDaG":  "/reset/*",
		"/reset/ktzqwhbxermjvlpycnsdag/": "/reset/*/",
		"/s/kTz-QwHbX_eRmJv":             "/s/*",
		"/unsubscribe/ann@example.com":   "/unsubscribe/*",
	} {
		if got := RedactPath(target); got != want {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
	}
}

func TestRedactPathHidesRandomTokens(t *testing.T) {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	random, token := rand.New(rand.NewPCG(1, 2)), make([]byte, 22)
	for range 20_000 {
		for i := range token {
			token[i] = alphabet[random.IntN(len(alphabet))]
		}
		if got := RedactPath("/reset/" + string(token)); got != "/reset/*" {
			t.Fatalf("got %s", got)
		}
	}
}

func TestShellWordSurvivesAShell(t *testing.T) {
	words := []string{"www1", "", "a b", "it's", `"$(echo ran)"`, "`echo ran`", "[::1]:80", "*", "a\\b", "~", "a;b", "#a", "é"}
	script := `printf '%s\n'`
	for _, w := range words {
		script += " " + ShellWord(w)
	}
	out, err := exec.Command("sh", "-c", script).Output()
	if want := strings.Join(words, "\n") + "\n"; string(out) != want || err != nil {
		t.Errorf("%s prints %q, %v", script, out, err)
	}
	if got := NodeArgument("--force", "10.58.4.2:80"); got != "10.58.4.2:80" {
		t.Errorf("a name that is a flag becomes %s", got)
	}
}
