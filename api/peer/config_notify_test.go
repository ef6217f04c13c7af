package peer

import (
	"strings"
	"testing"
)

func TestValidateNotifications(t *testing.T) {
	const secret = "s3cret"
	for _, c := range []struct {
		want string
		edit func(*SiteConfig)
	}{
		{"", func(*SiteConfig) {}},
		{"", func(c *SiteConfig) { c.NotifyMail.Server = "[2001:db8::1]:25" }},
		{"notifyMail.server", func(c *SiteConfig) { c.NotifyMail.Server = "ann:" + secret + "@mail" }},
		{"notifyMail.server", func(c *SiteConfig) { c.NotifyMail.Server = "mail:70000" }},
		{"notifyMail.to", func(c *SiteConfig) { c.NotifyMail.To = nil }},
		{"notifyMail.to", func(c *SiteConfig) { c.NotifyMail.To = []string{"a@example.com, b@example.com"} }},
		{"notifyMail.from", func(c *SiteConfig) { c.NotifyMail.From = "" }},
		{"notifyMail.passwordFile", func(c *SiteConfig) { c.NotifyMail.PasswordFile = secret }},
		{"notifyMail.tls", func(c *SiteConfig) { c.NotifyMail.TLS = MailNoTLS }},
		{"notifyWebhook.urlFile", func(c *SiteConfig) { c.NotifyWebhook.URLFile = "https://chat/" + secret }},
		{"notifySyslog.server", func(c *SiteConfig) { c.NotifySyslog.Server = "logs" }},
		{"notifySyslog.caFile", func(c *SiteConfig) { c.NotifySyslog = SyslogConfig{Server: "tcp://logs", CAFile: "/ca"} }},
	} {
		config := Default().SiteConfig
		config.NotifyMail = MailConfig{Server: "mail", From: "a@example.com", To: []string{"b@example.com"}, Username: "a", PasswordFile: "/password"}
		c.edit(&config)
		got := ""
		if err := config.Validate(); err != nil {
			got = err.Error()
		}
		if key, _, _ := strings.Cut(got, ":"); key != c.want || strings.Contains(got, secret) {
			t.Errorf("got the error %q, want one for the key %q without a secret", got, c.want)
		}
	}
}
