package routedrift

import (
	"reflect"
	"testing"

	"backhand/agent/internal/process/component/componenttest"
)

func TestRouteTableIgnoresOnlyLocalDifferences(t *testing.T) {
	t.Parallel()
	const root, api = "{path='/', farm='web'}", "{path='/api', farm='api'}"
	const get, put = `{when='method != "GET"', farm='a'}`, `{when='method != "PUT"', farm='b'}`
	const files = "{path='/', farm='web', deny=['{dir}/nets'], users='{dir}/users', error_pages={503='{dir}/a.html'}}"
	for _, tt := range []struct {
		a, b  string
		equal bool
	}{
		{root + "," + api, api + "," + root, true},
		{files, files, true},
		{root, "{path='/', farm='web', name='main'}", true},
		{"{host=['a.test', 'b.test'], farm='web'}", "{host='b.test', farm='web'}, {host='A.test', farm='web'}", true},
		{root, "{path='/', farm='api'}", false},
		{root, root + "," + api, false},
		{root, "{path='/', farm='web', chain=['byRandom']}", false},
		{root, "{path='/', farm='web', max_body='1MB'}", false},
		{root, "{path='/', farm='web', forward_auth={url='http://auth/'}}", false},
		{"{path='/', farm='web', request_headers={A='1'}}", "{path='/', farm='web', request_headers={A='2'}}", false},
		{"{request_headers={A={regex='a', replace=''}}}", "{request_headers={A={regex='b', replace=''}}}", false},
		{"{request_headers={A={regex='a', replace=''}}}", "{request_headers={A=''}}", false},
		{"{answer=200, body='a'}", "{answer=200, body='b'}", false},
		{"{intercept_errors=[404, 410]}", "{intercept_errors=[410, 404]}", true},
		{"{intercept_errors=[404]}", "{intercept_errors=true}", false},
		{get + "," + put, put + "," + get, false},
	} {
		content := map[string]string{"nets": "192.0.2.0/24", "a.html": "sorry"}
		other := map[string]string{"nets": "198.51.100.0/24", "a.html": "back soon"}
		a, b := routeTable(componenttest.LoadFile(t, componenttest.WithRoutes(tt.a), content)), routeTable(componenttest.LoadFile(t, componenttest.WithRoutes(tt.b), other))
		if a == nil || reflect.DeepEqual(a, b) != tt.equal {
			t.Errorf("%s and %s: want equal = %t", tt.a, tt.b, tt.equal)
		}
	}
	for _, text := range []string{
		componenttest.WithRoutes(root) + "clients = false", componenttest.WithRoutes(root) + "[proxy]\ncompare_routes = false",
		"{head}\n[[serve]]\nfarm = 'web'\norigin = 'http://127.0.0.1:1'",
	} {
		if routeTable(componenttest.LoadFile(t, text, nil)) != nil {
			t.Errorf("this configuration should not be compared:\n%s", text)
		}
	}
}

func TestRouteTableIgnoresTheFileOfARoute(t *testing.T) {
	t.Parallel()
	files := map[string]string{"site.toml": "# a site\n[[route]]\npath = '/'\nfarm = 'web'\n"}
	included := routeTable(componenttest.LoadFile(t, "include = ['{dir}/*.toml']\n{head}\n", files))
	if whole := routeTable(componenttest.LoadFile(t, componenttest.WithRoutes("{path='/', farm='web'}"), nil)); whole == nil || !reflect.DeepEqual(included, whole) {
		t.Errorf("got %+v with an included file, want %+v", included, whole)
	}
}
