package health

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// parseResults reads results such as "200", "302>/a" for a redirect that leaves the site, "200>/a"
// for one that ends there, "blank", "loop" and "timeout". The pages are /0, /1 and so on.
func parseResults(text string) (all []PageResult) {
	for i, word := range strings.Fields(text) {
		r := PageResult{Host: "a", Target: fmt.Sprint("/", i), IsBlank: word == "blank", IsLoop: word == "loop"}
		status, to, hasMoved := strings.Cut(strings.NewReplacer("blank", "200", "loop", "302").Replace(word), ">")
		r.Status, _ = strconv.Atoi(status)
		if r.Status == 0 {
			r.Reason = word
		}
		if hasMoved {
			r.MovedTo = "a" + to
		}
		all = append(all, r)
	}
	return all
}

// The letters of want are those of the meanings, and a capital marks a fault.
func TestMeaningOfResults(t *testing.T) {
	for _, tc := range []struct {
		past          Past
		results, want string
	}{
		{Worked, "200 204 200>/new", "www"},
		{Worked, "200 500 timeout connect", "wFFF"},
		{Worked, "blank loop 400", "FFF"},
		{Worked, "429 429 429", "uuu"},
		{Worked, "404", "G"},
		{Worked, "302>/elsewhere", "g"},
		{Worked, "401", "l"},
		{Worked, "429 404", "ug"},
		{Worked, "200 404", "wg"},
		{Worked, "200 200 404 410", "wwgg"},
		{Worked, "200 404 410", "wGG"},
		{Worked, "429 404 302>/elsewhere", "uGG"},
		{Worked, "200 200 200>/0", "wwg"},
		{Worked, "200>/install 200>/install 200>/install", "GGG"},
		{Worked, "200>/?p=1 200>/?p=2", "ww"},
		{Worked, "200 200 401", "wwl"},
		{Worked, "401 403", "LL"},
		{Worked, "200>/wp-login.php?to=0 302>/users/sign_in", "LL"},
		{Worked, "200>/blog-in-german", "w"},
		{Answered, "404 404 blank loop 400 401", "gggggl"},
		{Answered, "502 200", "Fw"},
		{0, "500 timeout 200", "uuw"},
	} {
		all, got := parseResults(tc.results), ""
		Interpret(all, func(Page) Past { return tc.past })
		for _, r := range all {
			letter := "uwglf"[r.Meaning : r.Meaning+1]
			if r.IsFault() {
				letter = strings.ToUpper(letter)
			}
			got += letter
			if r.IsServed() && r.IsFault() {
				t.Errorf("%s: %+v counts as served", tc.results, r)
			}
		}
		if got != tc.want {
			t.Errorf("%s with the past %d: got %s, want %s", tc.results, tc.past, got, tc.want)
		}
	}
}

func TestSitesOfAFarmLoseTheirPagesSeparately(t *testing.T) {
	all := []PageResult{{Host: "a", Target: "/", Status: 404}, {Host: "b", Target: "/", Status: 200}}
	Interpret(all, func(Page) Past { return Worked })
	if !all[0].IsFault() || all[1].IsFault() {
		t.Errorf("two home pages count as most of a site: %+v", all)
	}
}
