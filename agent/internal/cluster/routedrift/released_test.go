package routedrift

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component/componenttest"
	"backhand/candidacy"
	"backhand/proxy/route"
)

// releasedDigests has a paragraph for each configuration: a line of routes, the route digests as a
// beat carries them, and the access digests.
//
// To add a paragraph, append a line of routes, and run:
//
//	go test ./agent/internal/cluster/routedrift -run DigestsMatchRelease -digests.write
//
// Agents of different releases compare the digests. So route digests change only with the constant
// version, and access digests only if the rules that a file gives to a farm do.
const releasedDigests = "testdata/released_digests.txt"

var writeDigests = flag.Bool("digests.write", false, "add the missing digests to "+releasedDigests)

const digestConfig = `cluster = 'web'
route = [%s]
node = { name = 'lb1', zone = 'east', address = '127.0.0.1:8000' }
serve = [{ farm = 'own', origin = 'http://127.0.0.1:8080' }]
[[listen]]
address = '127.0.0.1:8000'
[[listen]]
address = '127.0.0.1:8443'
certificates = [{ cert = '{dir}/site.pem', key = '{dir}/site.key' }]
client_ca = '{dir}/ca.pem'
`

func TestDigestsMatchRelease(t *testing.T) {
	t.Parallel()
	golden, err := os.ReadFile(releasedDigests)
	if err != nil {
		t.Fatal(err)
	}
	parse, covered := newDigestParser(t), map[string]bool{}
	paragraphs := strings.Split(strings.TrimSpace(string(golden)), "\n\n")
	for i, paragraph := range paragraphs {
		routes, want, _ := strings.Cut(paragraph, "\n")
		cfg := parse(routes)
		var detector Detector
		detector.SetTable(routeTable(cfg), time.Time{})
		got := fmt.Sprintf("routes %x\naccess %v", detector.Announce(), cfg.Access.Digests)
		if *writeDigests && want == "" {
			paragraphs[i] += "\n" + got
		} else if got != want {
			t.Errorf("%s\ngot:\n%s\nwant:\n%s", routes, got, want)
		}
		recordSetFields(covered, "Route", reflect.ValueOf(cfg.Route))
	}
	for name, isSet := range covered {
		if !isSet && name != "Route.Source" { // a position, not a setting
			t.Errorf("no route in %s sets config.%s: add one", releasedDigests, name)
		}
	}
	if *writeDigests {
		text := strings.Join(paragraphs, "\n\n") + "\n"
		if err := os.WriteFile(releasedDigests, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// A new field of a route must be added to describeRoute, or to the exceptions here.
func TestEachSettingIsDescribed(t *testing.T) {
	isLocal := regexp.MustCompile(`\.(Name|Host|Source|InheritedFarms)$`)
	var r config.Route
	r.ForwardAuth, r.Responses = new(route.ForwardAuth), new(route.ResponseRules)
	var check func(name string, v reflect.Value)
	check = func(name string, v reflect.Value) {
		if s := reflect.Indirect(v); s.Kind() == reflect.Struct {
			for field, value := range s.Fields() {
				check(name+"."+field.Name, value)
			}
			return
		}
		before := describeRoute(new(config.Config), r)
		setAnyValue(t, v)
		if describeRoute(new(config.Config), r) == before && !isLocal.MatchString(name) {
			t.Errorf("describeRoute ignores %s", name)
		}
	}
	check("Route", reflect.ValueOf(&r))
}

func setAnyValue(t *testing.T, v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[*candidacy.Chain]():
		chain, errs := candidacy.Builtin().Parse([]string{"byAge"})
		if len(errs) > 0 {
			t.Fatal(errs)
		}
		v.Set(reflect.ValueOf(chain))
	case v.CanInt():
		v.SetInt(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	default:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("x"), reflect.Zero(v.Type().Elem()))
	}
}

// newDigestParser returns a function that parses digestConfig with the given routes.
func newDigestParser(t *testing.T) func(routes string) *config.Config {
	dir := t.TempDir()
	componenttest.NewCA(t).Write(t, dir, "site", 1, "a.test")
	files := map[string]string{"nets": "192.0.2.0/24", "users": "joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n", "page.html": "sorry"}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	env, err := config.System()
	if err != nil {
		t.Fatal(err)
	}
	env.LookupEnv = func(name string) (string, bool) { return "s3cr3t-value", name == "TOKEN" }
	return func(routes string) *config.Config {
		text := strings.ReplaceAll(fmt.Sprintf(digestConfig, routes), "{dir}", dir)
		cfg, err := config.Parse("f", []byte(text), env, candidacy.Builtin())
		if err != nil {
			t.Fatalf("%s\n%v", routes, err)
		}
		return cfg
	}
}

// recordSetFields adds the exported fields within v to isSet, and marks those that are not zero.
func recordSetFields(isSet map[string]bool, name string, v reflect.Value) {
	isSet[name] = isSet[name] || !v.IsZero()
	v = reflect.Indirect(v)
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				recordSetFields(isSet, name+"."+field.Name, value)
			}
		}
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			recordSetFields(isSet, name, element)
		}
	}
}
