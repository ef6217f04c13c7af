package enroll

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// otherPeersStatusFunc returns a function that queries the state of the other members of a stopped peer's cluster. It
// authenticates with that peer's certificate.
func otherPeersStatusFunc(c peer.Config, local *raftfsm.Offline) func(context.Context) []raftfsm.MemberState {
	dir := pki.Dir(filepath.Join(c.StateDir, "pki"))
	clientTLS := func() (*tls.Config, error) {
		pair, err := tls.LoadX509KeyPair(dir.Peer().Cert, dir.Peer().Key)
		if err != nil {
			return nil, err
		}
		pem, err := os.ReadFile(dir.PeerCACert())
		if err != nil {
			return nil, err
		}
		ca, err := pki.ParseCert(pem)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", dir.PeerCACert(), err)
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, Time: func() time.Time { return pki.Within(ca, time.Now()) }}, nil
	}
	return func(ctx context.Context) []raftfsm.MemberState { return local.AskMembers(ctx, clientTLS) }
}

// checkQuorumLost returns an error if the other peers report that the cluster is still running, and otherwise prints
// their responses. If enough of them respond to elect a leader, it waits up to electionWait for one.
func checkQuorumLost(ctx context.Context, local *raftfsm.Offline, electionWait time.Duration, out io.Writer, ask func(context.Context) []raftfsm.MemberState) error {
	voters := 0
	for _, m := range local.Members {
		if m.Voter {
			voters++
		}
	}
	for deadline := time.Now().Add(electionWait); ; {
		others := ask(ctx)
		var report strings.Builder
		voting := 0
		for _, o := range others {
			switch {
			case errors.Is(o.Err, raftfsm.ErrRemoved):
				return fmt.Errorf("%s says that this peer was removed from the cluster: recover on a peer that is still a member; `controld reset --yes` clears this host", o.Member.Name)
			case o.Err != nil:
				fmt.Fprintf(&report, "%s does not answer: %v\n", o.Member.Name, o.Err)
				continue
			case o.Leader != 0 && o.Leader != local.ID: // for a moment, the others still name a leader that has stopped
				name := o.Leader.String()
				if i := slices.IndexFunc(local.Members, func(m raftfsm.Member) bool { return m.ID == o.Leader }); i >= 0 {
					name = local.Members[i].Name
				}
				return fmt.Errorf("the cluster has a leader, %s: there is nothing to recover; start controld on this host, or exchange it with `controld member replace` on another peer", name)
			case o.Member.Voter && o.CanVote:
				voting++
			}
			fmt.Fprintf(&report, "%s answers and has no leader; its last entry is %d.\n", o.Member.Name, o.LastIndex)
		}
		if voting <= voters/2 || !time.Now().Before(deadline) {
			if voting > 0 && voting+1 > voters/2 {
				report.WriteString("With this peer, those that answer are a majority: if controld can run here, the cluster needs no recovery.\n")
			}
			_, err := io.WriteString(out, report.String())
			return err
		}
		if !delay.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
}
