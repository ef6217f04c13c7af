package raftfsm

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// capturedLog collects a log that the test reads while peers write it.
type capturedLog struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *capturedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

// lastLineWith returns the last line that contains text, or "".
func (l *capturedLog) lastLineWith(text string) (found string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buf.String()) {
		if strings.Contains(line, text) {
			found = line
		}
	}
	return found
}

// dialIdentity is everything that a connection to the peer port says about both ends.
type dialIdentity struct {
	issuer     *testCA // signs the dialer's certificate; nil means no certificate
	certPeerID PeerID  // the ID in the dialer's certificate
	trustedCA  *testCA // must have signed the listener's certificate
	serverName PeerID  // must be in the listener's certificate
	cluster    uint64  // in the hello
	from, to   PeerID  // in the hello
}

// dial exchanges hellos with addr. It returns the local address, if the dialer finished
// its part of the TLS handshake, and nil if the listener accepted the connection.
func (d dialIdentity) dial(t *testing.T, addr string) (local string, err error) {
	t.Helper()
	client := &tls.Config{RootCAs: d.trustedCA.pool}
	if d.issuer != nil {
		_, issued, err := d.issuer.issue(t, d.certPeerID)()
		if err != nil {
			t.Fatal(err)
		}
		client.Certificates = issued.Certificates
	}
	s := &streams{self: d.from, cluster: func() uint64 { return d.cluster }, tls: func() (_, _ *tls.Config, _ error) { return nil, client, nil }}
	s.prepare()
	defer s.cancel()
	conn, _, err := s.connect(t.Context(), d.serverName, addr, protoRPC)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	local = conn.LocalAddr().String()
	if _, err := conn.Write(s.hello(d.to)); err != nil {
		return local, err
	}
	var code [1]byte
	if _, err := io.ReadFull(conn, code[:]); err != nil {
		return local, err
	}
	if code[0] != helloOK {
		return local, helloError(code[0])
	}
	return local, nil
}

// Each case changes one part of a member's valid identity, so only one check can refuse it.
func TestPeerPort_RejectsInvalidIdentity(t *testing.T) {
	t.Parallel()
	var log capturedLog
	c := newCluster(t, 3, func(cfg *Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	listener, followers := c.leader(), c.followers()
	member, removed := followers[0], followers[1]
	c.stop(removed)
	if err := listener.Remove(c.ctx(), removed.id); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, patience, "the listener has applied the removal", func() bool { return listener.fsm.isRemoved(removed.id) })
	const stranger PeerID = 4242
	otherCA := newTestCA(t)

	for _, tc := range []struct {
		name   string
		change func(*dialIdentity)
		// Parts of the dialer's error and of the listener's log line. A case with neither is accepted.
		wantError, wantLogged string
	}{
		{name: "member", change: func(*dialIdentity) {}},
		{name: "no certificate", change: func(d *dialIdentity) { d.issuer = nil },
			wantLogged: "didn't provide a certificate"},
		{name: "certificate from another CA", change: func(d *dialIdentity) { d.issuer = otherCA },
			wantLogged: "certificate signed by unknown authority"},
		{name: "certificate for another ID", change: func(d *dialIdentity) { d.certPeerID = stranger },
			wantLogged: fmt.Sprintf("says that it is peer %v, but its certificate is for", member.id)},
		{name: "hello for another peer", change: func(d *dialIdentity) { d.to = stranger },
			wantError: "another peer answers at this address"},
		{name: "hello from another cluster", change: func(d *dialIdentity) { d.cluster++ },
			wantError: "it belongs to another cluster"},
		{name: "not a member", change: func(d *dialIdentity) { d.from, d.certPeerID = stranger, stranger },
			wantError: "does not know this peer as a member"},
		{name: "removed member", change: func(d *dialIdentity) { d.from, d.certPeerID = removed.id, removed.id },
			wantError: ErrRemoved.Error()},
		{name: "listener signed by an untrusted CA", change: func(d *dialIdentity) { d.trustedCA = otherCA },
			wantError: "certificate signed by unknown authority"},
		{name: "listener with another ID", change: func(d *dialIdentity) { d.serverName = stranger },
			wantError: fmt.Sprintf("certificate is valid for %v, not %v", listener.id, stranger)},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := dialIdentity{issuer: c.ca, certPeerID: member.id, trustedCA: c.ca, serverName: listener.id, cluster: listener.ClusterID(), from: member.id, to: listener.id}
			tc.change(&d)
			local, err := d.dial(t, listener.cfg.AdvertisePeer)
			if tc.wantError == "" && tc.wantLogged == "" {
				if err != nil {
					t.Fatalf("got %v, want a connection", err)
				}
				return
			}
			if err == nil {
				t.Fatal("got a connection, want a refusal")
			}
			if !strings.Contains(err.Error(), tc.wantError) {
				t.Fatalf("got %v, want an error with %q", err, tc.wantError)
			}
			if tc.wantLogged == "" {
				return
			}
			poll.UntilNoError(t, patience, "the listener logs the reason", func() error {
				if line := log.lastLineWith("remote=" + local + " "); !strings.Contains(line, tc.wantLogged) {
					return fmt.Errorf("got %q, want a line with %q", line, tc.wantLogged)
				}
				return nil
			})
		})
	}
}
