package alive

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// defaultFanout is the number of hosts that each host monitors. A failure goes unnoticed only if all monitors of a host
// fail with it.
const defaultFanout = 24

// socketRetryDelay is the wait after a socket error. The host's address may not be configured yet.
const socketRetryDelay = 5 * time.Second

// Config configures a Watch. Self is required.
type Config struct {
	Self netip.Addr // the address at which other hosts reach this one
	Port int        // port of the node API on every host; default 10250
	// StateFile optionally stores the dead nodes across restarts. Without it, a new process would treat them as alive,
	// because they never answered it, and would undo failovers.
	StateFile string
	Logger    *slog.Logger // default: slog.Default()
}

// Watch is the failure detector. It is safe for concurrent use.
type Watch struct {
	cfg Config
	log *slog.Logger

	mu             sync.Mutex
	table          *table
	nodeNameByAddr map[netip.Addr]string
	addrByNodeName map[string]netip.Addr
	dialing        map[netip.Addr]bool // dials under way
	listeners      []func()
	previouslyDead []string // nodes that the previous process considered dead; nil after Set
	saveRequested  chan struct{}
}

// New checks the configuration; nothing is sent before Run.
func New(cfg Config) (*Watch, error) {
	if !cfg.Self.IsValid() {
		return nil, errors.New("watch hosts: this host's address is required")
	}
	if cfg.Port == 0 {
		cfg.Port = 10250
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	w := &Watch{cfg: cfg, log: cfg.Logger, table: newTable(cfg.Self, defaultFanout), dialing: map[netip.Addr]bool{}, saveRequested: make(chan struct{}, 1)}
	w.previouslyDead = w.loadState()
	return w, nil
}

// Set replaces the complete list of nodes and their addresses.
func (w *Watch) Set(nodes map[string]netip.Addr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.addrByNodeName != nil && maps.Equal(w.addrByNodeName, nodes) {
		return
	}
	w.addrByNodeName, w.nodeNameByAddr = maps.Clone(nodes), map[netip.Addr]string{}
	var list []netip.Addr
	for name, a := range nodes {
		if a.BitLen() == w.cfg.Self.BitLen() {
			w.nodeNameByAddr[a] = name
			list = append(list, a)
		}
	}
	w.table.setHosts(list)
	now := time.Now()
	for _, name := range w.previouslyDead {
		w.table.restoreDeadHost(nodes[name], now)
	}
	w.previouslyDead = nil
}

// Silent returns the sorted names of the nodes that have stopped answering pings.
func (w *Watch) Silent() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := slices.Clone(w.previouslyDead)
	for name, a := range w.addrByNodeName { // Several Nodes share an address if a host rejoined under another name.
		if w.table.isSilent(a) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// Alive reports whether a node may be running: it answers pings, it never did, or this host may itself be partitioned.
// Use it to decide the failover of resources that only one node may hold.
func (w *Watch) Alive(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.table.isDead(w.addrByNodeName[node]) && !slices.Contains(w.previouslyDead, node)
}

// Notify registers f to be called whenever Silent or Alive may have changed. f must not block.
func (w *Watch) Notify(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listeners = append(w.listeners, f)
}

// Reported records that a node's noded wrote to the API at a given time, which proves that a silent node is up.
func (w *Watch) Reported(node string, at time.Time) {
	w.mu.Lock()
	changed := w.table.onHeartbeat(w.addrByNodeName[node], at)
	w.mu.Unlock()
	if changed {
		w.log.Info("node does not answer pings but still reports to the API; sending connections to its pods again", "node", node)
		w.notifyChanged()
	}
}

// Run monitors the other hosts until ctx is done. It retries after socket errors; meanwhile only the API's node status
// applies.
func (w *Watch) Run(ctx context.Context) error {
	var dials sync.WaitGroup
	defer dials.Wait()
	dials.Go(func() { w.saveLoop(ctx) })
	lastLogged := ""
	for {
		err := w.pingLoop(ctx, &dials)
		if err == nil {
			return nil
		}
		if err.Error() != lastLogged {
			lastLogged = err.Error()
			w.log.Warn("cannot ping other nodes; retrying. Until then, Services avoid a dead node only once it is NotReady", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(socketRetryDelay):
		}
	}
}

// pingLoop runs rounds until ctx is done or the socket fails.
func (w *Watch) pingLoop(ctx context.Context, dials *sync.WaitGroup) error {
	s, err := openSocket(w.cfg.Self)
	if err != nil {
		return err
	}
	defer s.close()
	timer, err := newRoundTimer()
	if err != nil {
		return err
	}
	defer timer.close()
	defer context.AfterFunc(ctx, timer.interrupt)()
	for {
		err := timer.sleep(pingInterval) // Unlike a ticker, this always gives replies a full interval.
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if err := w.runPingRound(ctx, s, dials); err != nil {
			return err
		}
	}
}

func (w *Watch) runPingRound(ctx context.Context, s *socket, dials *sync.WaitGroup) error {
	w.mu.Lock()
	now := time.Now()
	var changed []netip.Addr
	s.receive(func(from netip.Addr) {
		if w.table.onReply(from, now) {
			changed = append(changed, from)
		}
	}, func(from, at netip.Addr) {
		if w.nodeNameByAddr[from] != "" {
			w.table.onHint(at)
		}
	})
	actions := w.table.evaluateRound(now)
	changed = append(changed, actions.changedHosts...)
	w.logChanges(changed)
	for _, a := range actions.hostsToDial {
		if !w.dialing[a] {
			w.dialing[a] = true
			returning := w.table.hosts[a].awaitsNoded()
			dials.Go(func() { w.dial(ctx, a, returning) })
		}
	}
	w.mu.Unlock()

	unsent, err := s.ping(actions.hostsToPing)
	if err != nil {
		return err
	}
	if len(unsent) > 0 {
		w.mu.Lock()
		for a, why := range unsent {
			w.table.onSendFailure(a)
			if errors.Is(why, syscall.EPERM) {
				w.table.onFirewallDrop(a)
			}
		}
		w.mu.Unlock()
	}
	for _, batch := range actions.hints {
		if err := s.sendHint(batch.to, batch.about); err != nil {
			return err
		}
	}
	if len(changed) > 0 || actions.partitionChanged {
		w.notifyChanged()
	}
	return nil
}

// logChanges logs one line for all hosts that became silent and one for all that recovered, since a switch failure
// affects many.
func (w *Watch) logChanges(changed []netip.Addr) {
	var gone, back []string
	for _, a := range changed {
		if w.table.isSilent(a) {
			gone = append(gone, w.nodeNameByAddr[a])
		} else {
			back = append(back, w.nodeNameByAddr[a])
		}
	}
	if len(gone) > 0 {
		w.log.Warn("nodes do not answer pings; new connections avoid their pods while other endpoints exist", "nodes", strings.Join(gone, " "))
	}
	if len(back) > 0 {
		w.log.Info("nodes answer pings again", "nodes", strings.Join(back, " "))
	}
}

func (w *Watch) notifyChanged() {
	select {
	case w.saveRequested <- struct{}{}:
	default:
	}
	w.mu.Lock()
	list := slices.Clone(w.listeners)
	w.mu.Unlock()
	for _, f := range list {
		f()
	}
}

// dial connects to a host's noded port. A refused connection still proves that the kernel is up. The noded of a returning
// host is also asked whether it has started.
func (w *Watch) dial(ctx context.Context, a netip.Addr, returning bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(a.String(), strconv.Itoa(w.cfg.Port)))
	starting := false
	if err == nil {
		starting = returning && !hasStarted(c.(*net.TCPConn))
		c.Close()
	}
	w.mu.Lock()
	delete(w.dialing, a)
	if starting {
		w.table.onNodedStarting(a)
	}
	changed := (err == nil || errors.Is(err, syscall.ECONNREFUSED)) && w.table.onDialResponse(a, err == nil && !starting, time.Now())
	name := w.nodeNameByAddr[a]
	w.mu.Unlock()
	if changed {
		w.log.Info("node does not answer pings but responds on TCP; sending connections to its pods again", "node", name)
		w.notifyChanged()
	}
}
