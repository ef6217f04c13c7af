package standby

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
)

// LinkConfig configures noded's side.
type LinkConfig struct {
	Dir        string     // normally RuntimeDir
	Inherited  []*os.File // from noded's descriptor store
	SavedRules string     // see netrules.NewOwner
	// DNS is nil if another server provides cluster DNS.
	DNS *DNS
	// DNSStateFile and Registerer are passed to the DNS server.
	DNSStateFile string
	Registerer   prometheus.Registerer
	Credentials  func() (Credentials, error)
	Log          *slog.Logger
}

// Link owns the sockets that noded shares with the standby. It also works without a standby.
type Link struct {
	// Tables owns noded's protected tables.
	Tables *netrules.Owner
	// Server is nil without LinkConfig.DNS. The caller runs it.
	Server *clusterdns.Server

	cfg      LinkConfig
	dnsFiles map[string]*os.File // the sockets that Server has inherited
	// attachDelay is the time that Run waits before the first attachment.
	attachDelay time.Duration

	// Only Run uses these fields, and Close after it.
	conn            *net.UnixConn // nil unless attached
	sentRecords     recordSet
	sentChanges     uint64
	sentSettings    *sitedns.Settings
	sentCredentials time.Time

	mu           sync.Mutex
	sockets      socketSet
	socketsAdded bool // the standby lacks a socket
	problem      error
	problemSince time.Time
}

// Open takes over the sockets of the previous noded, from the descriptor store or else from the standby, and opens a new
// one for the tables if there is none.
func Open(cfg LinkConfig) (*Link, error) {
	inherited, err := inheritSockets(cfg.Inherited)
	defer inherited.close()
	if err != nil {
		return nil, err
	}
	answer, held, err := ask(cfg.Dir, actionFetch)
	defer held.close()
	l := &Link{cfg: cfg, sockets: socketSet{}, attachDelay: firstUpdateDelay}
	if err != nil && !isAbsent(err) {
		cfg.Log.Warn("cannot get the sockets from the standby", "err", err)
		if _, found := inherited[tablesSocket]; !found {
			l.attachDelay = tableReplacementDelay
		}
	}
	if err := l.takeSockets(inherited, held); err != nil {
		l.sockets.close()
		return nil, err
	}
	if err := l.sockets.storeInPlaceOf(inherited); err != nil {
		cfg.Log.Warn("cannot store the sockets in systemd", "err", err)
	}
	if cfg.DNS == nil {
		return l, nil
	}
	if err := l.newServer(answer.Records); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// takeSockets copies the sockets that noded needs from the first set that has each.
func (l *Link) takeSockets(sets ...socketSet) (err error) {
	names := []string{tablesSocket}
	if l.cfg.DNS != nil {
		names = append(names, dnsSocket(l.cfg.DNS.Addr, "udp"), dnsSocket(l.cfg.DNS.Addr, "tcp"))
	}
	for _, name := range names {
		for _, set := range sets {
			if fd, found := set[name]; found {
				if err := l.sockets.addDescriptor(name, fd); err != nil {
					return err
				}
				break
			}
		}
	}
	if l.Tables, err = adoptOwner(l.sockets, l.cfg.SavedRules); err == nil {
		return nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		l.cfg.Log.Warn("cannot use the previous socket for the nftables tables; opening another", "err", err)
	}
	if l.Tables, err = netrules.NewOwner(l.cfg.SavedRules); err != nil {
		return err
	}
	return l.sockets.add(tablesSocket, l.Tables)
}

// newServer prefers the standby's records, which are never older than the state file.
func (l *Link) newServer(records []*clusterdns.Service) (err error) {
	cfg := l.cfg.DNS.serverConfig()
	cfg.StateFile, cfg.Registerer, cfg.Logger, cfg.Keep = l.cfg.DNSStateFile, l.cfg.Registerer, l.cfg.Log, l.keepDNSSocket
	if cfg.Inherited, err = l.sockets.dnsFiles(cfg.Addr); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if l.Server, err = clusterdns.New(cfg); err != nil {
		return err
	}
	l.dnsFiles = cfg.Inherited
	l.Server.Restore(newRecordSet(records).list())
	return nil
}

func (l *Link) keepDNSSocket(protocol string, socket syscall.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := dnsSocket(l.cfg.DNS.Addr, protocol)
	if err := l.sockets.add(name, socket); err != nil {
		l.cfg.Log.Warn("cannot keep a DNS socket; queries will be refused while noded is stopped", "err", err)
		return
	}
	l.socketsAdded = true
	if err := l.sockets.store(name); err != nil {
		l.cfg.Log.Warn("cannot store the sockets in systemd", "err", err)
	}
}

// Close leaves the tables to the standby, or releases them if no standby holds their socket. Call it when Run has returned
// and nothing writes to the tables any more.
func (l *Link) Close() error {
	defer l.Tables.Close()
	defer l.sockets.close()
	defer l.disconnect()
	for _, file := range l.dnsFiles {
		file.Close()
	}
	_, held, _ := ask(l.cfg.Dir, actionDetach) // After an error, the standby counts as absent.
	defer held.close()
	if held.shares(l.sockets, tablesSocket) {
		return nil
	}
	if err := l.Tables.Release(); err != nil {
		return fmt.Errorf("network policies and source address checks are off until noded runs again: %w", err)
	}
	return nil
}
