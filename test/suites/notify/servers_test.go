//go:build cluster

package notify

import (
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	serverDir    = "/opt/receiver"
	mailPassword = "correct-horse-for-mail"
	fetchScript  = `cd "$TRIPOD_FILES"; fleet=$OLDPWD/test/fleet/fleet
"$fleet" in "$1" cat /var/lib/dpkg/status >dpkg-status
FETCH_RELEASE=$("$fleet" in "$1" sed -n s/^VERSION_CODENAME=//p /etc/os-release) \
  "$OLDPWD/packaging/fetch-debs" "$PWD/dpkg-status" "$PWD/receiver" exim4-daemon-light rsyslog
cp "$OLDPWD/test/suites/notify/testdata/serve" receiver/`
	startScript = `systemd-run --collect -u receiver-%[1]s -E DIR=` + serverDir + ` -E ADDRESS="$ADDRESS" sh /srv/files/receiver/serve %[1]s`
	// mailSeparator follows each mail in the output of mailScript.
	mailSeparator = "=== end of mail ==="
	mailScript    = `cd ` + serverDir + `/mail/inbox/new 2>/dev/null || exit 0; for f in $(ls -tr); do cat "$f"; echo "` + mailSeparator + `"; done`
)

// startServers returns the certificate of the mail server's CA.
func (s site) startServers(t *testing.T) string {
	s.Local(t, fetchScript, strconv.Itoa(s.receiver.Number))
	s.receiver.Run(t, `install -d -m 755 `+serverDir+`; id Debian-exim || useradd --system --user-group Debian-exim
		for deb in /srv/files/receiver/*.deb; do dpkg-deb -x "$deb" `+serverDir+`/root; done`)
	ca, err := pki.NewAuthority("Mail CA", time.Now())
	testbed.Must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "mail", IPs: []net.IP{net.ParseIP(s.receiver.Addr())}, Server: true}, time.Now())
	testbed.Must(t, err)
	for name, content := range map[string]string{"server.crt": string(cert), "server.key": string(key), "password": mailPassword, "syslog": ""} {
		s.receiver.WriteFile(t, serverDir+"/"+name, content)
	}
	s.receiver.Run(t, "chmod 644 "+serverDir+"/server.crt; systemctl stop receiver-mail receiver-syslog || true")
	s.start(t, "mail")
	s.start(t, "syslog")
	return string(ca.CertPEM())
}

func (s site) start(t *testing.T, server string) { s.receiver.Run(t, fmt.Sprintf(startScript, server)) }

// message is a notification as a server has stored it.
type message struct{ title, text string }

func (m message) isEnd() bool { return strings.Contains(m.title, "] ENDED: ") }

// isCounted leaves out test messages, and those that depend on the time of day, or on how long the mail server was down.
func (m message) isCounted() bool {
	ignored := []string{"Test message", "Daily summary", health.Warning{Code: health.NotificationsFailing}.Title()}
	return !slices.ContainsFunc(ignored, func(text string) bool { return strings.Contains(m.title, text) })
}

func (s site) syslogMessages() (messages []message, _ error) {
	out, err := s.receiver.Try("cat " + serverDir + "/syslog")
	for line := range strings.Lines(out) {
		title, text, _ := strings.Cut(strings.TrimSpace(line), " | ")
		messages = append(messages, message{title, text})
	}
	return slices.DeleteFunc(messages, func(m message) bool { return !m.isCounted() }), err
}

func (s site) mails() (messages []message, _ error) {
	out, err := s.receiver.Try(mailScript)
	if err != nil {
		return nil, err
	}
	files := strings.Split(out, mailSeparator)
	for _, file := range files[:len(files)-1] {
		m, err := mail.ReadMessage(strings.NewReader(strings.TrimLeft(file, "\n")))
		if err != nil {
			return nil, fmt.Errorf("%w in the mail %q", err, file)
		}
		if received := m.Header.Get("Received"); !strings.Contains(received, "esmtpsa") {
			return nil, fmt.Errorf("got a mail without TLS or authentication: %s", received)
		}
		title, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(quotedprintable.NewReader(m.Body))
		if err != nil {
			return nil, err
		}
		messages = append(messages, message{title, string(text)})
	}
	return slices.DeleteFunc(messages, func(m message) bool { return !m.isCounted() }), nil
}

func titles(messages []message) (found []string) {
	for _, m := range messages {
		found = append(found, m.title)
	}
	return found
}

// awaitSameMail waits until the mails are those of the syslog server.
func (s site) awaitSameMail(t *testing.T) {
	t.Helper()
	testbed.Eventually(t, time.Minute, "a mail for each syslog message", func() error {
		logged, err := s.syslogMessages()
		if err != nil {
			return err
		}
		mails, err := s.mails()
		if err != nil {
			return err
		}
		if got, want := slices.Sorted(slices.Values(titles(mails))), slices.Sorted(slices.Values(titles(logged))); !slices.Equal(got, want) {
			return fmt.Errorf("got the mails %q, want %q", got, want)
		}
		return nil
	})
}
