package main

import "testing"

func TestHeaders(t *testing.T) {
	for statement, want := range map[string]int{
		"if ok {}":                            0,
		"if _, err := f(); err != nil {}":     0,
		"switch n := f(); {}":                 0,
		"switch v := x.(type) {}":             0,
		"if delete(m, k); len(m) == 0 {}":     1,
		"if err = f(); err != nil {}":         1,
		"if n := f(); ok {}":                  1,
		"if ok {} else if n++; n > 1 {}":      1,
		"switch n++; {}":                      1,
		"switch f(); x.(type) {}":             1,
		"g(func() { if n++; n > 1 { f() } })": 1,
	} {
		got, err := checkFile("a.go", []byte("package a\nfunc _() {\n"+statement+"\n}"))
		if err != nil || len(got) != want {
			t.Errorf("%s: got %q, %v; want %d problems", statement, got, err, want)
		}
	}
}

func TestDirectives(t *testing.T) {
	for text, want := range map[string]int{
		"//ci:slow\nfunc TestA() {}":          0,
		"//ci:solw\nfunc TestA() {}":          1,
		"//ci:slow\n// Why.\nfunc TestA() {}": 1,
		"//ci:slow\nfunc helper() {}":         1,
	} {
		got, err := checkFile("a_test.go", []byte("package a\n"+text))
		if err != nil || len(got) != want {
			t.Errorf("%q: got %q, %v; want %d problems", text, got, err, want)
		}
	}
}
