package channel

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/textproto"
	"strings"
	"time"
	"unicode"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
)

// acceptTimeout is longer than the others, because a server may scan a mail first, and deliver it though the client gave up.
const acceptTimeout = 40 * time.Second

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
	if err := deliverMail(ctx, client, message, c.To); err != nil {
		return fmt.Errorf("mail server %s: %w", client.ServerAddr(), err)
	}
	return nil
}

// deliverMail replaces the client's own transaction, which sends nothing if the server refuses one recipient.
// to has the message's recipients as they are configured.
func deliverMail(ctx context.Context, client *mail.Client, message *mail.Msg, to []string) error {
	sender, err := message.GetSender(false)
	if err != nil {
		return err
	}
	recipients, err := message.GetRecipients()
	if err != nil {
		return err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return err
	}
	defer client.CloseWithSMTPClient(session) //nolint:errcheck // An error after the delivery must not cause a second copy.
	if err := session.UpdateDeadline(timeout); err != nil {
		return err
	}
	// A mail that asks for SMTPUTF8 may bounce at a later server that lacks it (RFC 6531).
	session.SkipSMTPUTF8(!strings.ContainsFunc(sender+strings.Join(recipients, ""), func(r rune) bool { return r > unicode.MaxASCII }))
	if err := session.Mail(sender); err != nil {
		return fmt.Errorf("the sender %s: %w", sender, err)
	}
	var partial notify.PartialDeliveryError
	for i, recipient := range recipients {
		if err := session.Rcpt(recipient); err != nil {
			partial.Refused, partial.Err = append(partial.Refused, to[i]), fmt.Errorf("the recipient %s: %w", recipient, err)
		}
	}
	if len(partial.Refused) == len(recipients) {
		return partial.Err
	}
	if err := writeMail(session, message); err != nil {
		return err
	}
	if partial.Err != nil {
		return &partial
	}
	return nil
}

func writeMail(session *smtp.Client, message *mail.Msg) error {
	if err := session.UpdateDeadline(acceptTimeout); err != nil {
		return err
	}
	data, err := session.Data()
	if err != nil {
		return err
	}
	if _, err := message.WriteTo(data); err != nil {
		return err
	}
	err = data.Close()
	if reply, isReply := errors.AsType[*textproto.Error](err); isReply && reply.Code/100 == 5 {
		return fmt.Errorf("%w: %w", notify.ErrRejected, err)
	}
	return err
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
