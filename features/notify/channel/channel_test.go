package channel

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"mime"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
)

const (
	secret      = "s3cret-token"
	awkwardText = "ü\r\nBcc: other@example.com\r\n\r\n.\r\n@all"
)

func testMessage() notify.Message {
	m := notify.NewMessage(notify.Began, "lab", time.Now(), []health.Warning{health.New(health.BackupFailing, "", awkwardText).WithSubject(awkwardText)})
	m.ID = "ID"
	return m
}

func send(t *testing.T, c peer.SiteConfig, channel notify.Channel) error {
	return Send(t.Context(), c, "h1", notify.Delivery{Message: testMessage(), Channel: channel, To: c.NotifyMail.To})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content+"\n"), 0o600))
	return path
}

func startHTTPS(t *testing.T, handler http.HandlerFunc) (server *httptest.Server, caFile string) {
	t.Helper()
	server = httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	return server, writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
}

// serveOnce returns an address on loopback, and the result of serving its first connection.
func serveOnce(t *testing.T, serve func(net.Conn) string) (string, <-chan string) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	received := make(chan string, 1)
	go func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			received <- serve(conn)
		}
	}()
	return listener.Addr().String(), received
}

// serveSMTP returns the mail that it has accepted. It offers STARTTLS if config is set.
func serveSMTP(conn net.Conn, config *tls.Config) (body string) {
	text, reply := textproto.NewConn(conn), "220 ready"
	for text.PrintfLine("%s", reply) == nil {
		if strings.HasPrefix(reply, "354") {
			data, err := text.ReadDotBytes()
			if err != nil {
				break
			}
			body, reply = string(data), "250 ok"
			continue
		}
		if reply == "220 go ahead" {
			text = textproto.NewConn(tls.Server(conn, config))
		}
		line, err := text.ReadLine()
		if err != nil {
			break
		}
		switch verb, _, _ := strings.Cut(line, " "); {
		case verb == "EHLO" && config != nil:
			reply = "250-hello\r\n250-STARTTLS\r\n250-SMTPUTF8\r\n250 AUTH PLAIN"
		case strings.Contains(line, "gone@"), strings.HasSuffix(line, "SMTPUTF8"):
			reply = "550 no"
		case strings.Contains(line, "grey@"):
			reply = "450 try again later"
		case verb == "STARTTLS":
			reply = "220 go ahead"
		case line == "AUTH PLAIN "+base64.StdEncoding.EncodeToString([]byte("\x00tripod\x00"+secret)):
			reply = "235 ok"
		case verb == "AUTH":
			reply = "535 wrong"
		case verb == "DATA":
			reply = "354 go ahead"
		case verb == "QUIT": // The missing answer must not count as a failed delivery.
			return body
		default:
			reply = "250 ok"
		}
	}
	return body
}

func TestSend_Mail(t *testing.T) {
	https, caFile := startHTTPS(t, nil)
	for name, c := range map[string]struct {
		tls                        *tls.Config
		caFile, password, nextStep string
	}{
		"delivered":      {tls: https.TLS, caFile: caFile, password: secret},
		"no STARTTLS":    {caFile: caFile, password: secret, nextStep: "STARTTLS"},
		"unknown CA":     {tls: https.TLS, password: secret, nextStep: "notifyMail.caFile"},
		"wrong password": {tls: https.TLS, caFile: caFile, password: "other", nextStep: "notifyMail.passwordFile"},
	} {
		t.Run(name, func(t *testing.T) {
			address, received := serveOnce(t, func(conn net.Conn) string { return serveSMTP(conn, c.tls) })
			config := peer.SiteConfig{NotifyMail: peer.MailConfig{
				Server: address, From: "a@example.com", To: []string{"b@example.com"}, Username: "tripod", PasswordFile: writeFile(t, c.password), CAFile: c.caFile,
			}}
			err := send(t, config, notify.Mail)
			if c.nextStep != "" {
				if err == nil || !strings.Contains(NextStep(notify.Mail, err), c.nextStep) || <-received != "" {
					t.Fatalf("got the error %v, want no mail and advice about %s", err, c.nextStep)
				}
				return
			}
			must(t, err)
			m, err := mail.ReadMessage(strings.NewReader(<-received))
			must(t, err)
			subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
			must(t, err)
			if subject != testMessage().Title() || m.Header.Get("Bcc") != "" {
				t.Errorf("got the header %q, want the subject %q and no Bcc", m.Header, testMessage().Title())
			}
		})
	}
}

func TestSend_MailWithRefusedRecipient(t *testing.T) {
	const gone, grey, ops = "Gone <gone@example.com>", "grey@example.com", "ops@example.com"
	for _, c := range []struct {
		to, permanent, temporary []string
		nextStep                 string
	}{
		{to: []string{gone, ops}, permanent: []string{gone}, nextStep: "notifyMail.to"},
		{to: []string{gone}, permanent: []string{gone}, nextStep: "notifyMail.to"},
		{to: []string{grey, ops}, temporary: []string{grey}, nextStep: "greylisting"},
		{to: []string{gone, grey}, permanent: []string{gone}, temporary: []string{grey}, nextStep: "notifyMail.to"},
	} {
		address, received := serveOnce(t, func(conn net.Conn) string { return serveSMTP(conn, nil) })
		config := peer.SiteConfig{NotifyMail: peer.MailConfig{Server: address, From: "a@example.com", To: []string{gone, grey, ops}, TLS: peer.MailNoTLS}}
		err := Send(t.Context(), config, "h1", notify.Delivery{Message: testMessage(), Channel: notify.Mail, To: c.to})
		refusal, isRefusal := errors.AsType[*notify.RefusalError](err)
		if !isRefusal || !strings.Contains(NextStep(notify.Mail, err), c.nextStep) {
			t.Fatalf("%q: got the error %v, want a refusal with advice about %s", c.to, err, c.nextStep)
		}
		if !slices.Equal(refusal.Permanent, c.permanent) || !slices.Equal(refusal.Temporary, c.temporary) {
			t.Errorf("%q: got %#v, want the permanent refusals %q and the temporary ones %q", c.to, refusal, c.permanent, c.temporary)
		}
		if got, want := <-received != "", slices.Contains(c.to, ops); got != want {
			t.Errorf("%q: got a delivery: %t, want %t", c.to, got, want)
		}
	}
}

func TestSend_Webhook(t *testing.T) {
	bodies := make(chan webhookBody, 10)
	server, caFile := startHTTPS(t, func(w http.ResponseWriter, r *http.Request) {
		var body webhookBody
		switch {
		case strings.HasPrefix(r.URL.Path, "/moved"):
			http.Redirect(w, r, "/hook", http.StatusTemporaryRedirect)
		case strings.HasPrefix(r.URL.Path, "/hook") && json.NewDecoder(r.Body).Decode(&body) == nil:
			bodies <- body
		default:
			http.Error(w, r.URL.Path, http.StatusNotFound)
		}
	})
	post := func(url, caFile string) error {
		config := peer.SiteConfig{NotifyWebhook: peer.WebhookConfig{URLFile: writeFile(t, url+secret), CAFile: caFile}}
		return send(t, config, notify.Webhook)
	}
	for want, err := range map[string]error{
		"redirect": post(server.URL+"/moved/", caFile), "404": post(server.URL+"/other/", caFile), "certificate": post(server.URL+"/hook/", ""),
		"urlFile": post("%/", ""),
	} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) || len(bodies) > 0 {
			t.Errorf("got %v, want no delivery, and an error with %q and without the token", err, want)
		}
	}
	must(t, post(server.URL+"/hook/", caFile))
	if body := <-bodies; body.Kind != notify.Began || body.Warnings[0].Message != awkwardText || strings.Contains(body.Text, "@all") {
		t.Errorf("got %+v, want the unchanged warning, and a text without a mention", body)
	}
}

func TestSend_Syslog(t *testing.T) {
	address, received := serveOnce(t, func(conn net.Conn) string {
		data, err := io.ReadAll(conn)
		if err != nil {
			return err.Error()
		}
		return string(data)
	})
	must(t, send(t, peer.SiteConfig{NotifySyslog: peer.SyslogConfig{Server: "tcp://" + address}}, notify.Syslog))
	if got := <-received; !strings.Contains(got, "<28>1 ") || !strings.Contains(got, "Next step: ") || strings.ContainsAny(got, "\r\n") {
		t.Errorf("got %q, want one line with the severity warning and a next step", got)
	}
}
