package router

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/filter/access"
	"backhand/proxy/route"
)

// Every rule setting must have an entry in ruleKinds. A setting without one would be accepted and
// then ignored.
func TestEveryRuleSettingHasAKind(t *testing.T) {
	var responses route.ResponseRules
	rules := route.Rules{}
	check := func(name string) {
		r := &Route{Rules: rules}
		switch { // these settings only modify another one
		case name != "Rate" && strings.HasPrefix(name, "Rate"):
			r.Rate = route.Rate{Requests: 1, Per: time.Second}
		case name == "Body", name == "ContentType":
			r.Answer = 200
		case name == "InterceptStatuses":
			r.Responses = &route.ResponseRules{InterceptErrors: new(true), InterceptStatuses: responses.InterceptStatuses}
		}
		r.compileFilters("", newNamedFarm)
		set := slices.DeleteFunc(r.rules, func(rule *filter.Rule) bool { return rule == nil })
		if len(set) != 1 || rules.IsZero() {
			t.Errorf("%s gives %d rules, and IsZero is %v", name, len(set), rules.IsZero())
		} else if _, isGuard := set[0].Filter.(filter.Guard); set[0].Access && !isGuard {
			t.Errorf("the filter of %s is not a filter.Guard", name)
		}
	}
	for _, settings := range []reflect.Value{reflect.ValueOf(&rules).Elem(), reflect.ValueOf(&responses).Elem()} {
		for field, value := range settings.Fields() {
			if field.Name != "NoInherit" && field.Name != "Responses" {
				setNonZero(value)
				check(field.Name)
				value.SetZero()
			}
		}
		rules.Responses = &responses
	}
}

// setNonZero gives v, and all of its fields, a value other than zero.
func setNonZero(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("a")
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Struct:
		for _, field := range v.Fields() {
			setNonZero(field)
		}
	default:
		v.SetInt(1)
	}
}

func TestNewKindIsAppliedAndAudited(t *testing.T) {
	web, tickets := route.Route{Farm: "web", Chain: emptyChain(t)}, route.Route{Name: "tickets", Path: "/a"}
	unrelated := func() uint16 {
		return tableWith(t, web, route.Route{Path: "/b", ClientCert: true}).AccessDigests()["web"]
	}
	before, kinds := unrelated(), ruleKinds
	t.Cleanup(func() { ruleKinds = kinds })
	ruleKinds = slices.Insert(slices.Clone(ruleKinds), 1, ruleKind{
		"ticket", true, routesInEffect, filter.KnownClients,
		func(r *ruleInput) (filter.Filter, bool) { return access.ClientCert{}, r.Name == "tickets" },
	})
	table := tableWith(t, tickets, web)
	routing, guards := table.Routes.find(nil, routeSearch{}, "/a/x", 0).Split()
	if rules := AppendRules(nil, routing, guards, len(routing)); len(rules) != 1 || rules[0].Setting != "ticket" {
		t.Errorf("got the rules %v", rules)
	}
	if got := table.AccessDigests()["web"]; got == 0 || unrelated() != before {
		t.Errorf("its digest is %d, and that of another site changed from %d to %d", got, before, unrelated())
	}
	tickets.Host = []string{"a.test"}
	bypasses := tableWith(t, tickets, web).Bypasses()
	if len(bypasses) != 1 || !bypasses[0].Inheritable || !slices.Equal(bypasses[0].Settings, []string{"ticket"}) {
		t.Errorf("got the bypasses %+v", bypasses)
	}
}
