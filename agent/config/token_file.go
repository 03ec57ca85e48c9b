package config

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"backhand/gossip/text/document"
)

// Token authorizes a client for parts of the Athena API, in addition to the address allowlist. Only
// its hash is stored.
type Token struct {
	Name  string // the holder: 1 to 32 letters, digits, dots, hyphens and underscores
	Hash  [sha256.Size]byte
	Parts []string // one or more of balance, status, update and mirror, in that order
}

const (
	maxTokens        = 64
	maxTokenNameLen  = 32
	maxTokenFileSize = 64 << 10
	// A token consists of printable ASCII characters.
	minTokenLen, maxTokenLen = 16, 256
	tokenLineFormat          = "NAME TOKEN PART[,PART], as in 'deploy Fq3... update,status'"
)

var tokenFile = secretKind{noun: "token", examplePath: "/etc/backhand/tokens"}

// tokenScopes returns the API parts that a token can authorize.
func tokenScopes() []string { return []string{"balance", "status", "update", "mirror"} }

// Opened reports whether any token covers the API part, which then requires a token.
func (a *Athena) Opened(part string) bool {
	return slices.ContainsFunc(a.Tokens, func(t Token) bool { return slices.Contains(t.Parts, part) })
}

// parseTokens parses a token file, with a name, a token and API parts on each line. Invalid lines
// yield *[document.Errors], which never quote the line, because any word could be the token.
func parseTokens(file string, text []byte) ([]Token, error) {
	if len(text) > maxTokenFileSize {
		return nil, fmt.Errorf("%s is too large: the maximum is %d bytes", file, maxTokenFileSize)
	}
	var all []Token
	var errs document.Errors
	lines := map[[sha256.Size]byte]int{} // line number by token hash
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		t, problem := parseTokenLine(words)
		if problem == "" && lines[t.Hash] > 0 {
			problem = fmt.Sprintf("duplicate of the token in line %d: "+
				"create a separate token, so that each client can be identified", lines[t.Hash])
		}
		if problem == "" && len(all) == maxTokens {
			problem = fmt.Sprintf("too many tokens: the maximum is %d", maxTokens)
		}
		if problem != "" {
			if len(errs) < document.MaxErrors {
				errs = append(errs, document.Diagnostic{File: file, Line: number, Message: problem})
			}
			continue
		}
		all, lines[t.Hash] = append(all, t), number
	}
	if err := errs.OrNil(); err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s contains no token: "+
			"add lines of the form %s, or remove token_file to control access by address only", file,
			tokenLineFormat)
	}
	return all, nil
}

// parseTokenLine parses the words of one line, or describes what was expected.
func parseTokenLine(words []string) (t Token, problem string) {
	if len(words) < 3 {
		return t, "expected " + tokenLineFormat
	}
	name, token := words[0], words[1]
	switch {
	case len(name) > maxTokenNameLen || !isAlnumOr(name, "-._"):
		return t, fmt.Sprintf("expected the token's name first, at most %d letters, digits, dots, "+
			"hyphens and underscores: %s", maxTokenNameLen, tokenLineFormat)
	case !isToken(token):
		return t, fmt.Sprintf("expected a token of %d to %d printable ASCII characters after the "+
			"name, such as the output of 'openssl rand -hex 32'", minTokenLen, maxTokenLen)
	}
	t = Token{Name: name, Hash: sha256.Sum256([]byte(token))}
	opens := map[string]bool{}
	parts, _, _ := strings.Cut(strings.ToLower(strings.Join(words[2:], " ")), " #")
	for word := range strings.SplitSeq(parts, ",") {
		word = strings.TrimSpace(word)
		switch {
		case word == "all":
			for _, part := range tokenScopes() {
				opens[part] = true
			}
		case !slices.Contains(tokenScopes(), word):
			return t, "expected a comma-separated list of the API parts that the token allows: " +
				"balance, status, update, mirror or all"
		}
		opens[word] = true
	}
	for _, part := range tokenScopes() {
		if opens[part] {
			t.Parts = append(t.Parts, part)
		}
	}
	return t, ""
}

// isToken reports whether s has the token syntax that package agent/athena accepts.
func isToken(s string) bool {
	return len(s) >= minTokenLen && len(s) <= maxTokenLen && strings.IndexFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) < 0
}

// ReadToken reads a file with the single token that a client sends, ignoring empty lines and #
// comments. Errors never contain the token.
func ReadToken(file string) (string, error) {
	text, err := tokenFile.read(file)
	if err != nil {
		return "", err
	}
	return parseOneToken(file, text)
}

func parseOneToken(file string, text []byte) (token string, err error) {
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		line = strings.TrimSpace(line)
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
			continue
		case token != "":
			return "", fmt.Errorf("%s:%d: more than one token: keep only the token to send", file,
				number)
		case !isToken(line):
			return "", fmt.Errorf("%s:%d: expected only the token, %d to %d printable ASCII characters",
				file, number, minTokenLen, maxTokenLen)
		}
		token = line
	}
	if token == "" {
		return "", fmt.Errorf("%s contains no token: add the token to send", file)
	}
	return token, nil
}
