package raftfsm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/store"
)

// Config is what a Node needs. Fields without a stated default are required.
type Config struct {
	// Dir holds everything this peer persists (mode 0700): its identity, the raft log,
	// term and vote, and snapshots. One process may use it at a time.
	Dir string
	// Mark is a file outside Dir, in a directory that exists, which tells after a start whether Dir is as new as it was
	// (see rejoin.go). Without it only the other peers can tell.
	Mark string
	// Member says that this peer has been a member: if Dir is empty, it was lost.
	Member bool
	// ID is checked against the persisted one; zero takes the persisted one, or makes
	// one. Use EnsureID to learn it before the certificate is made.
	ID PeerID
	// Name is the peer's name for people: not empty, unique in the cluster.
	Name string
	// Store is applied to by this Node alone.
	Store *store.Store

	// ListenPeer is the host:port to listen on for peers (usually :2380);
	// AdvertisePeer the host:port at which the other peers reach it.
	ListenPeer    string
	AdvertisePeer string
	// PeerURLs are told to clients of etcd's API in place of https://AdvertisePeer; usually empty.
	PeerURLs []string
	// TLS gives the configurations for incoming and outgoing peer connections. It is
	// asked for every connection, so renewed certificates take effect. Both need the
	// certificate, the server ClientCAs and the client RootCAs (the peer CA). The Node
	// sets verification, server name and protocols. The certificate of a peer carries
	// its ID as a DNS name.
	TLS func() (server, client *tls.Config, err error)

	// AlternateAddresses, if set, returns other addresses (host:port) at which a member with the address addr may be. It
	// lets peers that have all moved elect a leader, which then commits their addresses as ordinary membership changes.
	// A wrong address is harmless, because TLS verifies the member's ID. It is called for every new connection.
	AlternateAddresses func(member PeerID, addr string) []string
	// OnExchange, if set, answers another member's Node.Exchange. It may be called concurrently, and before Open returns.
	OnExchange func(message []byte) (reply []byte, err error)
	// Memory, if set, gives this peer's PeerStatus.Memory. It must not block, and may be called before Open returns.
	Memory func() MemoryUsage

	// ClientURLs and APIURLs are told to the cluster: where this peer serves etcd
	// clients and the Kubernetes API. Version is this program's.
	ClientURLs []string
	APIURLs    []string
	Version    string

	// Logger defaults to slog.Default; Registerer to none.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// OnFatal is told, once, that this peer cannot go on (the disk hangs, state on disk
	// is damaged, it was removed from the cluster) and must end the process. The default
	// logs and exits with status 1.
	OnFatal func(error)

	// HeartbeatTimeout (default 500 ms) is how long a follower waits for a failed leader before it asks for an election.
	// ElectionTimeout (default and minimum HeartbeatTimeout) is how long a candidate waits for votes.
	// LeaderLeaseTimeout (default and maximum HeartbeatTimeout) is how long a leader waits for a failed quorum before it
	// steps down; nothing relies on it for correctness. A silent peer whose process exists and whose host is reachable
	// gets more time: 5 s, or twice HeartbeatTimeout if that is longer.
	HeartbeatTimeout   time.Duration
	ElectionTimeout    time.Duration
	LeaderLeaseTimeout time.Duration

	// RequestTimeout (default 7 s, as etcd's) bounds Propose and ReadIndex whose context
	// has no earlier deadline.
	RequestTimeout time.Duration

	// LeaseCheckpointInterval is how often the leader records what is left of leases that run longer than
	// that, so that a change of leadership does not start their time anew. 0, the default and etcd's, is
	// never; etcd's interval where it is on is 5 minutes. A record can make a renewal wait for the log.
	LeaseCheckpointInterval time.Duration

	// A snapshot is taken when SnapshotEntries (default 20000) entries or SnapshotBytes
	// (default 64 MiB) of log were written since the last one; if that was n times SnapshotBytes, after n times as many
	// entries, or after a quarter of its size if that exceeds SnapshotBytes.
	// It is checked every SnapshotInterval (default 5 s). About TrailingBytes (default 32 MiB) of log stay behind it
	// for followers that lag.
	SnapshotEntries  uint64
	SnapshotBytes    int64
	SnapshotInterval time.Duration
	TrailingBytes    int64

	// MinFreeBytes (default 96 MiB) of free disk space below which a leader refuses
	// proposals, so that the log never runs into a full disk.
	MinFreeBytes int64
	// DiskSlow (default 1 s) is when a call to the disk is reported; DiskStall (default
	// 2 s) when a leader stops its heartbeats so that others elect; DiskDeadline (default
	// 30 s) when OnFatal is called.
	DiskSlow, DiskStall, DiskDeadline time.Duration

	// PromoteLag (default 1000 entries) is how far a peer's applied index may be behind the
	// commit index when it is made a voter.
	PromoteLag uint64

	// testing hooks, see faults.go
	faults faults
}

func orDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}

func (c *Config) complete() error {
	switch {
	case c.Dir == "":
		return errors.New("raftfsm: Config.Dir is empty")
	case c.Name == "":
		return errors.New("raftfsm: Config.Name is empty")
	case c.Store == nil:
		return errors.New("raftfsm: Config.Store is nil")
	case c.TLS == nil:
		return errors.New("raftfsm: Config.TLS is nil: peers speak mutual TLS only")
	}
	if _, _, err := net.SplitHostPort(c.ListenPeer); err != nil {
		return fmt.Errorf("raftfsm: peer listen address %q is not host:port: %w", c.ListenPeer, err)
	}
	if host, port, err := net.SplitHostPort(c.AdvertisePeer); err != nil || host == "" || port == "" || port == "0" {
		return fmt.Errorf("raftfsm: advertised peer address %q is not host:port with both parts set", c.AdvertisePeer)
	}
	orDefault(&c.HeartbeatTimeout, 500*time.Millisecond)
	orDefault(&c.ElectionTimeout, c.HeartbeatTimeout)
	orDefault(&c.LeaderLeaseTimeout, c.HeartbeatTimeout)
	orDefault(&c.RequestTimeout, 7*time.Second)
	orDefault(&c.SnapshotEntries, 20000)
	orDefault(&c.SnapshotBytes, 64<<20)
	orDefault(&c.SnapshotInterval, 5*time.Second)
	orDefault(&c.TrailingBytes, 32<<20)
	orDefault(&c.MinFreeBytes, 96<<20)
	orDefault(&c.DiskSlow, time.Second)
	orDefault(&c.DiskStall, 2*time.Second)
	orDefault(&c.DiskDeadline, 30*time.Second)
	orDefault(&c.PromoteLag, 1000)
	if c.LeaderLeaseTimeout > c.HeartbeatTimeout || c.ElectionTimeout < c.HeartbeatTimeout {
		return fmt.Errorf("raftfsm: timeouts must keep lease (%v) <= heartbeat (%v) <= election (%v)", c.LeaderLeaseTimeout, c.HeartbeatTimeout, c.ElectionTimeout)
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.OnFatal == nil {
		log := c.Logger
		c.OnFatal = func(err error) {
			log.Error("this peer cannot continue", "error", err)
			os.Exit(1)
		}
	}
	return nil
}
