package convert

import (
	"regexp"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
)

func TestDenialsCoverEverySpellingOfAName(t *testing.T) {
	nginx := func(condition string) string { return nginxProxyConfig("if (" + condition + ") { return 403; }") }
	haproxy := func(acl string) string { return haproxyListenConfig("http-request deny if { " + acl + " }") }
	const cookie = `header("Cookie")`
	for _, tc := range []struct{ source, operand, denied, others string }{
		{nginx("$arg_id_2"), "query", "ID_2=1|iD_2=1|a=1&Id_2=1|ID_2=1&id_2=0", "|id_2=0|xID_2=1|a=ID_2=1"},
		{nginx("$arg_ID != a"), "query", "id=b&ID=a", "ID=a"},
		{nginxAdmin("if ($arg_id = 1) { rewrite ^ /x last; }"), "query", "ID=1", "a=1"},
		{nginx("$cookie_id = 1"), cookie, "ID=1|a=1; iD=1|id =1|id= 1|a=1, id=1", "|id=2|a=1; id=2|xID=1"},
		{nginx("$cookie_1 = 1"), cookie, "1 =1", "|1=2|=1"},
		{haproxy("urlp(a.b) -m found"), "query", "a.b=|c=1&a.b=|c=1;a.b=1|c?a.b=1", "|a.b|axb=1|xa.b=1"},
		{haproxy("req.cook(id) -m found"), cookie, "id=; a=1|a=1; id=1|id =1|a=1, id=1", "|id|id=|xid=1"},
	} {
		r, err := convertText("f", tc.source)
		if err != nil {
			t.Fatal(err)
		}
		var file struct {
			Route []struct {
				When   string
				Answer int
			}
		}
		if _, err := toml.Decode(r.TOML, &file); err != nil {
			t.Fatal(err)
		}
		_, pattern, found := strings.Cut(file.Route[0].When, tc.operand+" matches `")
		if !found || file.Route[0].Answer != 403 {
			t.Errorf("%s\nthe first route is %+v", tc.source, file.Route[0])
			continue
		}
		pattern, _, _ = strings.Cut(pattern, "`")
		for want, values := range map[bool]string{true: tc.denied, false: tc.others} {
			for value := range strings.SplitSeq(values, "|") {
				if regexp.MustCompile(pattern).MatchString(value) != want {
					t.Errorf("%s matches %q: want %t", pattern, value, want)
				}
			}
		}
	}
}

func TestInexactConditionsGetARemark(t *testing.T) {
	const remark = "WITH A DIFFERENCE"
	deny := func(acl string) string { return haproxyListenConfig("http-request deny if { " + acl + " }") }
	checkConversions(t, []conversionCase{
		{deny("req.hdr(a) -m found"), "farm = ..." + remark + "...an empty value", "CLOSED"},
		{haproxyListenConfig("acl x hdr(a) -m found\nhttp-request allow if !x\nhttp-request deny"), "an empty value", "CLOSED"},
		{haproxyListenConfig("use_backend b if { path /a } !{ hdr(a) -m found }\nbackend b\nmode http"), "an empty value", "CLOSED"},
		{haproxyListenConfig("http-request lua.x if { hdr(a) -m found }"), "CLOSED...an empty value", "closes listen"},
		{deny("hdr_reg(a) ^b$"), "the whole header", "CLOSED"},
		{deny("hdr(a) -m dom b"), "the whole header", "CLOSED"},
		{deny("path_sub .."), "normalized", "CLOSED"},
		{deny("path -i -m sub %2e"), "normalized", "CLOSED"},
		{deny("urlp(a) b+c"), "decoded", "CLOSED"},
		{deny("hdr_dom(host) a"), "answer = 403", remark},
		{deny("path_beg /a } { hdr_sub(a) % } { urlp_reg(a) b+"), "answer = 403", remark},

		{nginxProxyConfig("if ($arg_a) { return 403; }"), "another spelling", "CLOSED"},
		{nginxProxyConfig("if ($arg_a ~ %3C) { return 403; }"), "decoded", "CLOSED"},
		{nginxProxyConfig("if ($arg_1) { return 403; }"), "answer = 403", remark},
		{nginxAdmin("if ($arg_a) { add_header A b; }"), "farm = ", "answer = 403"},
	})
}
