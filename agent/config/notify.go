package config

import (
	"cmp"
	"errors"
	"net/url"
	"strings"
)

// Notify configures messages to the operator. At most one of URL and Program is set.
type Notify struct {
	URL Secret // of a webhook
	// Format is that of the webhook: "slack", "discord", "google_chat" or "ntfy". It is "teams" or
	// "telegram" for a URL of those services that cannot work.
	Format  string
	Program string // an absolute path
}

var notifyURLFile = secretKind{noun: "URL", examplePath: "/etc/backhand/notify.url"}

const exampleNotifyProgram = `"/etc/backhand/notify"`

// readNotify reads [notify].
func (p *parser) readNotify(s *section) {
	defer s.ReportUnknownKeys()
	var n Notify
	n.Format = s.Enum("format", "", "slack", "ntfy", "discord", "google_chat")
	program, _ := s.String("program", exampleNotifyProgram)
	s.Get("url_file")
	switch {
	case !s.Exists():
	case s.Has("url"):
		s.Get("url")
		p.Errorf(s.LineOf("url"), "notify.url is not a setting, because the URL is a secret: put it "+
			"in a file with mode 0640, and set url_file = %q", notifyURLFile.examplePath)
	case s.Has("url_file") && s.Has("program"):
		p.Errorf(s.LineOf("program"), "[notify] has both url_file and program: keep one")
	case s.Has("program") && s.Has("format"):
		p.Errorf(s.LineOf("format"), "notify.format applies only to url_file: remove it")
	case program != "":
		if p.checkProgram(s, "program", program, exampleNotifyProgram) {
			p.cfg.Notify = Notify{Program: program}
		}
	case s.Has("url_file"):
		if p.readSecretSetting(s, "url_file", notifyURLFile, n.parseURL) != "" {
			p.cfg.Notify = n
		}
	default:
		s.ReportMissing("url_file", `"`+notifyURLFile.examplePath+`" for a webhook, or set program`)
	}
}

func (n *Notify) parseURL(_ string, text []byte) error {
	var lines []string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	address := strings.Join(lines, " ")
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Hostname() == "" || strings.Contains(address, " ") {
		return errors.New("the file does not contain one http or https URL: put only the webhook's URL in it")
	}
	n.URL = Secret(address)
	n.Format = cmp.Or(n.Format, detectWebhookFormat(u))
	return nil
}

func detectWebhookFormat(u *url.URL) string {
	host := strings.ToLower(u.Hostname())
	isAt := func(domain string) bool { return host == domain || strings.HasSuffix(host, "."+domain) }
	switch {
	case strings.HasPrefix(host, "ntfy."):
		return "ntfy"
	case (isAt("discord.com") || isAt("discordapp.com")) && !strings.HasSuffix(u.Path, "/slack"):
		return "discord"
	case host == "chat.googleapis.com":
		return "google_chat"
	case isAt("logic.azure.com"), isAt("powerplatform.com"):
		return "teams"
	case host == "api.telegram.org" && (!strings.HasSuffix(u.Path, "/sendMessage") || !u.Query().Has("chat_id")):
		return "telegram"
	case host == "api.telegram.org": // it reads the same single field
		return "google_chat"
	}
	return "slack"
}
