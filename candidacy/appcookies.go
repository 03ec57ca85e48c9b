package candidacy

import (
	"path"
	"strings"
)

// appCookies are cookies that applications, their frameworks and other balancers have for themselves, in lower case. Whoever
// sets a cookie of such a name takes a session away, or gives the same one to everybody.
var appCookies = []struct{ pattern, owner string }{
	{"phpsessid", "PHP"},
	{"jsessionid*", "Tomcat and other servlet engines"},
	{"asp.net_sessionid", "ASP.NET"},
	{".asp*", "ASP.NET"},
	{"aspsessionid*", "ASP"},
	{"session", "Flask, Spring and others"},
	{"sessionid", "Django"},
	{"csrftoken", "Django"},
	{"xsrf-token", "Laravel and Angular"},
	{"connect.sid", "Express"},
	{"koa[.:]sess*", "Koa"},
	{"rack.session", "Rack"},
	{"_session_id", "Rails"},
	{"*_session", "Laravel, Rails, CodeIgniter and others"},
	{"*-session", "Laravel and others"},
	{"*.session-token", "Auth.js"},
	{"io", "socket.io"},
	{"sid", "Express, socket.io and others"},
	{"wordpress*", "WordPress"},
	{"wp-*", "WordPress"},
	{"dokuwiki", "DokuWiki"},
	{"phpmyadmin*", "phpMyAdmin"},
	{"pma*", "phpMyAdmin"},
	{"s?ess[0-9a-f][0-9a-f][0-9a-f]*", "Drupal"},
	{"sess[0-9a-f][0-9a-f][0-9a-f]*", "Drupal"},
	{"moodlesession*", "Moodle"},
	{"??_typo_user", "TYPO3"},
	{"cakephp", "CakePHP"},
	{"cfid", "ColdFusion"},
	{"cftoken", "ColdFusion"},
	{"serverid", "HAProxy"},
	{"routeid", "Apache's mod_proxy_balancer"},
	{"awsalb*", "Amazon's load balancer"},
	{"awselb*", "Amazon's load balancer"},
}

// CookieOwner returns who is known to set a cookie of that name for itself: "PHP"; "" if nobody is.
func CookieOwner(name string) string {
	name = strings.ToLower(name)
	for _, c := range appCookies {
		if is, _ := path.Match(c.pattern, name); is {
			return c.owner
		}
	}
	return ""
}
