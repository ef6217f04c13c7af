package syslog

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	gosyslog "github.com/leodido/go-syslog/v4"
	"github.com/leodido/go-syslog/v4/octetcounting"
	"github.com/leodido/go-syslog/v4/rfc5424"
)

func TestParseServer(t *testing.T) {
	for address, want := range map[string]Server{
		"udp://logs": {"udp", "logs:514"}, "tls://logs/": {"tls", "logs:6514"}, "tcp://[fd00::1]:10514": {"tcp", "[fd00::1]:10514"},
		"logs:514": {}, "http://logs": {}, "tcp://": {}, "tcp://me@logs": {}, "tcp://logs/path": {},
	} {
		if got, err := ParseServer(address); got != want || (err == nil) != (want != Server{}) {
			t.Errorf("ParseServer(%q) = %v, %v, want %v", address, got, err, want)
		}
	}
}

func TestSend_TextStaysOneMessage(t *testing.T) {
	client, server := net.Pipe()
	long := strings.Repeat("x", maxTextBytes)
	sent := make(chan error, 1)
	go func() {
		var messages []Message
		for _, text := range []string{"a\n30 <1>1 - - - - - - forged", "caf\xe9", long + "cut"} {
			messages = append(messages, Message{Time: time.Now(), Severity: Warning, Host: "host1", Program: "not valid", Text: text})
		}
		sent <- (&Conn{Conn: client}).Send(messages...)
		_ = client.Close() // A pipe's Close cannot fail.
	}()
	var got []string
	octetcounting.NewParser(gosyslog.WithListener(func(r *gosyslog.Result) {
		message, ok := r.Message.(*rfc5424.SyslogMessage)
		if !ok || r.Error != nil {
			t.Errorf("cannot parse a message: %v", r.Error)
			return
		}
		got = append(got, *message.Message)
	})).Parse(server)
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
	if want := []string{"a 30 <1>1 - - - - - - forged", "caf?", long}; !slices.Equal(got, want) {
		t.Errorf("got %.50q, want %.50q", got, want)
	}
}
