package channel

import (
	"context"
	"crypto/tls"
	"fmt"

	"github.com/wneessen/go-mail"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
)

func sendMail(ctx context.Context, c peer.MailConfig, m notify.Message) error {
	message := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := message.From(c.From); err != nil {
		return err
	}
	if err := message.To(c.To...); err != nil {
		return err
	}
	message.Subject(m.Title())
	message.SetDateWithValue(m.Time)
	message.SetMessageIDWithValue(m.ID + "@tripod.invalid")
	message.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no automatic replies.
	message.SetBodyString(mail.TypeTextPlain, m.Text())
	client, err := newMailClient(c)
	if err != nil {
		return err
	}
	// An error after the server has taken the message must not cause a second copy.
	if err := client.DialAndSendWithContext(ctx, message); err != nil && !message.IsDelivered() {
		return fmt.Errorf("mail server %s: %w", client.ServerAddr(), err)
	}
	return nil
}

func newMailClient(c peer.MailConfig) (*mail.Client, error) {
	host, port, err := c.Endpoint()
	if err != nil {
		return nil, err
	}
	roots, err := readRoots(c.CAFile)
	if err != nil {
		return nil, err
	}
	options := []mail.Option{
		mail.WithPort(port), mail.WithTimeout(timeout), mail.WithTLSPolicy(mail.TLSMandatory),
		mail.WithTLSConfig(&tls.Config{ServerName: host, RootCAs: roots, MinVersion: tls.VersionTLS12}),
	}
	switch c.TLS {
	case peer.MailImplicitTLS:
		options = append(options, mail.WithSSL())
	case peer.MailNoTLS:
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	}
	if c.Username != "" {
		password, err := readSecret("passwordFile", c.PasswordFile)
		if err != nil {
			return nil, err
		}
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(c.Username), mail.WithPassword(password))
	}
	return mail.NewClient(host, options...)
}
