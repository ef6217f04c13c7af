package channel

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/textproto"
	"slices"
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

func sendMail(ctx context.Context, c peer.MailConfig, m notify.Delivery) error {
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
	if err := deliverMail(ctx, client, message, c.To, m.To); err != nil {
		return fmt.Errorf("mail server %s: %w", client.ServerAddr(), err)
	}
	return nil
}

// deliverMail replaces the client's own transaction, which sends nothing if the server refuses one recipient.
// configured has the message's recipients in the words of the settings, and to has those among them that get it now.
func deliverMail(ctx context.Context, client *mail.Client, message *mail.Msg, configured, to []string) error {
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
	refusal, accepted := &notify.RefusalError{}, 0
	for i, recipient := range recipients {
		if !slices.Contains(to, configured[i]) {
			continue
		}
		err := session.Rcpt(recipient)
		switch reply, isReply := errors.AsType[*textproto.Error](err); {
		case err == nil:
			accepted++
			continue
		case !isReply:
			return err
		case reply.Code/100 == 5:
			refusal.Permanent = append(refusal.Permanent, configured[i])
		default:
			refusal.Temporary = append(refusal.Temporary, configured[i])
		}
		refusal.Reasons = append(refusal.Reasons, fmt.Sprintf("the recipient %s: %v", recipient, err))
	}
	if accepted == 0 && len(refusal.Reasons) > 0 {
		return refusal
	}
	if err := writeMail(session, message); err != nil {
		return err
	}
	if len(refusal.Reasons) > 0 {
		return fmt.Errorf("the mail went to all but %w", refusal)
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
