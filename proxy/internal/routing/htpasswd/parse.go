// Package htpasswd checks passwords against a file in Apache's htpasswd format.
//
// Password hashes are slow by design, and any client can trigger one. So only a few are computed
// concurrently, and one at a time per client (see [HashLimiter]). Correct passwords are cached, so
// that guessing does not affect authenticated users.
package htpasswd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"unicode"

	hashes "github.com/tg123/go-htpasswd"

	"backhand/gossip/text/human"
)

type userTable struct {
	byName map[string]*user
	decoy  *user // checked for unknown names to hide them from timing; nil if there are no users
}

type user struct {
	hash      hashes.EncodedPasswd
	cachedSum atomic.Pointer[[sha256.Size]byte] // salted SHA-256 of the last correct password
}

type hashFormat struct {
	pattern *regexp.Regexp
	parse   hashes.PasswdParser
}

// hashFormats lists the supported hashes. The library checks only the prefix, so these patterns
// also require a complete hash with a bounded cost.
var hashFormats = sync.OnceValue(func() []hashFormat {
	pattern := func(s string) *regexp.Regexp {
		return regexp.MustCompile("^" + strings.ReplaceAll(s, "@", "[./0-9A-Za-z]") + "$")
	}
	const salted = `\$(rounds=[1-9]\d{3,5}\$)?[!-#%-<>-~]{1,16}\$`
	return []hashFormat{
		{pattern(`\$2[aby]\$(0[4-9]|1[0-7])\$@{53}`), hashes.AcceptBcrypt},
		{pattern(`\$(apr)?1\$[!-#%-~]{1,8}\$@{22}`), hashes.AcceptMd5},
		{pattern(`\$5` + salted + `@{43}`), hashes.AcceptCryptSha},
		{pattern(`\$6` + salted + `@{86}`), hashes.AcceptCryptSha},
		{pattern(`\{SHA\}[+/0-9A-Za-z]{27}=`), hashes.AcceptSha},
		{pattern(`\{SSHA\}[+/0-9A-Za-z]{28,128}={0,2}`), hashes.AcceptSsha},
	}
})

// maxErrors limits the reported lines, because the file may not be an htpasswd file at all.
const maxErrors = 5

// parse returns the users of the valid lines and errors for the others. Errors never quote a line,
// which may contain a password. The first entry for a name wins, as in Apache and nginx.
func parse(data []byte) (users *userTable, errs []error) {
	users = &userTable{byName: map[string]*user{}}
	for i, line := range strings.Split(string(human.Decode(data)), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, hash, err := parseLine(line)
		switch {
		case err != nil && len(errs) < maxErrors:
			errs = append(errs, fmt.Errorf("line %d %w", i+1, err))
		case err == nil && users.byName[name] == nil:
			users.byName[name] = &user{hash: hash}
			if users.decoy == nil {
				users.decoy = users.byName[name]
			}
		}
	}
	if users.decoy == nil && errs == nil {
		errs = []error{errors.New("the file has no users: add one with 'htpasswd -B FILE NAME'")}
	}
	return users, errs
}

func parseLine(line string) (string, hashes.EncodedPasswd, error) {
	name, rest, ok := strings.Cut(line, ":")
	text, _, _ := strings.Cut(rest, ":") // nginx allows a trailing comment
	name, text = strings.TrimSpace(name), strings.TrimSpace(text)
	if !ok || name == "" || strings.ContainsFunc(name, unicode.IsControl) {
		return "", nil, errors.New("is not NAME:HASH: create it with 'htpasswd -B FILE NAME'")
	}
	if strings.HasPrefix(text, "$$") { // escaped for a Docker Compose file
		text = strings.ReplaceAll(text, "$$", "$")
	}
	for _, k := range hashFormats() {
		if k.pattern.MatchString(text) {
			if hash, err := k.parse(text); err == nil && hash != nil {
				return name, hash, nil
			}
		}
	}
	return "", nil,
		errors.New("has no valid bcrypt, MD5, SHA-1, SHA-256 or SHA-512 hash (plain text and DES " +
			"crypt are not supported): reset the password with 'htpasswd -B FILE NAME'")
}

// Validate returns the errors in the content of an htpasswd file.
func Validate(data []byte) []error {
	_, errs := parse(data)
	return errs
}
