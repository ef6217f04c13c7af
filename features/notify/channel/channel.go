// Package channel sends one notification by mail, to a webhook or to a syslog server. Its errors hold no secret.
package channel

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// timeout limits each step of a delivery.
const timeout = 15 * time.Second

// Configured returns the channels that have settings.
func Configured(c peer.SiteConfig) (channels []notify.Channel) {
	if c.NotifyMail.Server != "" {
		channels = append(channels, notify.Mail)
	}
	if c.NotifyWebhook.URLFile != "" {
		channels = append(channels, notify.Webhook)
	}
	if c.NotifySyslog.Server != "" {
		channels = append(channels, notify.Syslog)
	}
	return channels
}

// Send makes one attempt to deliver a message. sender is this peer's name.
func Send(ctx context.Context, c peer.SiteConfig, sender string, d notify.Delivery) error {
	switch d.Channel {
	case notify.Mail:
		return sendMail(ctx, c.NotifyMail, d)
	case notify.Webhook:
		return sendWebhook(ctx, c.NotifyWebhook, d.Message)
	case notify.Syslog:
		return sendSyslog(ctx, c.NotifySyslog, sender, d.Message)
	}
	return fmt.Errorf("this release has no channel %q", d.Channel)
}

// NextStep says what to do about an error of Send.
func NextStep(channel notify.Channel, err error) string {
	key := map[notify.Channel]string{notify.Mail: "notifyMail", notify.Webhook: "notifyWebhook", notify.Syslog: "notifySyslog"}[channel]
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return "Set " + key + ".caFile to the CA of the server, and use a name or an address that its certificate has."
	}
	if _, unreachable := errors.AsType[*net.OpError](err); unreachable || errors.Is(err, context.DeadlineExceeded) {
		return "Check the address and the port in " + key + ", and that the server runs and every peer can connect to it."
	}
	switch refusal, isRefusal := errors.AsType[*notify.RefusalError](err); {
	case isRefusal && len(refusal.Permanent) == 0:
		return "The refusal is temporary, as with greylisting. Test again in a few minutes; only a test message is not retried."
	case isRefusal:
		return "Correct or remove that address in notifyMail.to, or let the server accept mail for it."
	case channel == notify.Mail && strings.Contains(err.Error(), "STARTTLS"):
		return "Turn STARTTLS on at the server, or set notifyMail.tls to implicit or none."
	case channel == notify.Mail && strings.Contains(err.Error(), "AUTH"):
		return "Check notifyMail.username and the password in notifyMail.passwordFile."
	}
	return "Correct " + key + " or its files, or read the server's log to see why it refuses the message."
}

// readRoots returns nil, which means the system's CAs, for an empty path.
func readRoots(path string) (roots *x509.CertPool, _ error) {
	if path == "" {
		return roots, nil
	}
	content, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read caFile: %w", err)
	}
	if roots = x509.NewCertPool(); !roots.AppendCertsFromPEM(content) {
		return nil, errors.New("caFile has no certificate in the PEM format")
	}
	return roots, nil
}

func readSecret(key, path string) (string, error) {
	content, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read %s: %w", key, err)
	}
	return strings.TrimRight(string(content), "\r\n"), nil
}
