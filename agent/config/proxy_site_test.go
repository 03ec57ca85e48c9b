package config

import "testing"

func TestSiteUsesH2C(t *testing.T) {
	for text, want := range map[string]bool{
		"[[route]]\npath = '/'\nto = 'http://10.58.4.9:50051'":                                      false,
		"[[route]]\npath = '/'\nto = 'h2c://10.58.4.9:50051'":                                       true,
		"[[farm]]\nname = 'rpc'\nmember = ['http://10.58.4.8:80', 'h2c://10.58.4.9:50051']":         true,
		"default = true\n[[serve]]\nfarm = 'rpc'\norigin = 'h2c://127.0.0.1:50051'\ncapacity = 4\n": true,
	} {
		site, err := parseRoutes(t, text).Site()
		if err != nil {
			t.Fatal(err)
		}
		if site.UsesH2C != want {
			t.Errorf("%s\ngot %t, want %t", text, site.UsesH2C, want)
		}
	}
}
