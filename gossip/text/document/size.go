package document

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"

	"backhand/gossip/text/human"
)

type sizeUnit struct {
	name  string
	bytes int64
}

// sizeUnits returns all units.
func sizeUnits() []sizeUnit {
	return []sizeUnit{
		{"PiB", 1 << 50},
		{"TiB", 1 << 40},
		{"GiB", 1 << 30},
		{"MiB", 1 << 20},
		{"KiB", 1 << 10},
		{"PB", 1e15},
		{"TB", 1e12},
		{"GB", 1e9},
		{"MB", 1e6},
		{"kB", 1e3},
		{"B", 1},
	}
}

// Size returns a byte count between low and high, or def. The value is an integer or a string such
// as "10MiB". Units are case-insensitive: KiB and k (as in nginx) are 1024 bytes, and kB is 1000.
func (s *Section) Size(key string, def, low, high int64) int64 {
	if def > 0 {
		s.SetDefault(key, human.FormatSize(def))
	}
	v := s.Get(key)
	if v == nil {
		return def
	}
	var n int64
	switch raw := v.coerced().(type) {
	case int64:
		n = raw
		if low <= 1 && 0 < n && n <= 1024 {
			s.Warnf(v.line, "%s is %d without a unit, which means bytes: "+
				`use "%[2]dMiB", or "%[2]dB" if you mean bytes`, s.FullKey(key), n)
		}
	case string:
		var err error
		n, err = parseSize(raw)
		if err != nil {
			s.Errorf(v.line, "%s is %q: %v", s.FullKey(key), raw, err)
			return def
		}
	default:
		s.ReportWrongType(key, v, `a size, such as "10MiB", or a number of bytes`)
		return def
	}
	if n < low || n > high {
		s.Errorf(v.line, "%s is %v: use a size from %s to %s", s.FullKey(key), v.Raw, human.FormatSize(low),
			human.FormatSize(high))
		return def
	}
	return n
}

// sizePattern matches a number and a unit. It rejects three decimals, which may mean thousands.
var sizePattern = regexp.MustCompile(`^(\d{1,19}(?:\.\d\d?)?)[\s\pZ]*(\pL*)$`)

var unitAbbreviator = strings.NewReplacer("bytes", "b", "byte", "b", "kilo", "k", "mega", "m", "giga", "g", "kibi", "ki", "mebi", "mi", "gibi", "gi")

func parseSize(text string) (int64, error) {
	m := sizePattern.FindStringSubmatch(strings.ToLower(trimInvisible(text)))
	if m == nil {
		return 0, errors.New(`use a whole number and a unit, such as "10MiB"`)
	}
	input := unitAbbreviator.Replace(m[2])
	for _, u := range sizeUnits() {
		if name := strings.ToLower(u.name); input == "" || !strings.HasPrefix(name, input) {
			continue
		}
		r, _ := new(big.Rat).SetString(m[1]) // validated by sizePattern
		n := new(big.Int).Mul(r.Num(), big.NewInt(u.bytes))
		n.Quo(n, r.Denom())
		if !n.IsInt64() {
			return 0, errors.New("the size is too large")
		}
		return n.Int64(), nil
	}
	return 0, fmt.Errorf("use one of the units B, KiB, MiB, GiB, TiB, kB, MB, GB or TB, "+
		`such as "%sMiB"`, m[1])
}
