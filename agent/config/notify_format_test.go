package config

import "testing"

func TestWebhookFormatFollowsTheURL(t *testing.T) {
	for url, want := range map[string]string{
		"https://hooks.slack.com/services/T/B/x":                          "slack",
		"https://chat.example.org/hooks/x":                                "slack",
		"https://ntfy.sh/topic":                                           "ntfy",
		"https://discord.com/api/webhooks/1/x":                            "discord",
		"https://canary.discordapp.com/api/webhooks/1/x?thread_id=2":      "discord",
		"https://discord.com/api/webhooks/1/x/slack":                      "slack",
		"https://notdiscord.com/api/webhooks/1/x":                         "slack",
		"https://chat.googleapis.com/v1/spaces/A/messages?key=k&token=t":  "google_chat",
		"https://prod-1.westus.logic.azure.com:443/workflows/x":           "teams",
		"https://a.environment.api.powerplatform.com/powerautomate/x":     "teams",
		"https://api.telegram.org/bot1:x/sendMessage":                     "telegram",
		"https://api.telegram.org/bot1:x/sendMessage?chat_id=-1001234567": "google_chat",
	} {
		var n Notify
		if err := n.parseURL("", []byte(url)); err != nil || n.Format != want {
			t.Errorf("%s has the format %q, want %q: %v", url, n.Format, want, err)
		}
	}
}
