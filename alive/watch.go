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

// reach is how many hosts each looks after. Only when all that look after one die with it does nobody notice.
const reach = 24

// retry is the pause after the socket failed: the address may not be there yet.
const retry = 5 * time.Second

// Config is what New needs. Self is required.
type Config struct {
	Self netip.Addr // this host's address, at which the others know it
	Port int        // of the node API of every host; 0: 10250
	// StateFile has the nodes that are not alive, for the next process: it has never heard their hosts, and would give
	// back what was taken over from them. Empty: none.
	StateFile string
	Logger    *slog.Logger // default: slog.Default()
}

// Watch knows which hosts are silent. Its methods may be called from any goroutine.
type Watch struct {
	cfg Config
	log *slog.Logger

	mu     sync.Mutex
	table  *table
	names  map[netip.Addr]string
	addrs  map[string]netip.Addr
	dialed map[netip.Addr]bool // dials under way
	notify []func()
	before []string // nodes that were dead to the process before this one; nil once Set was called
	save   chan struct{}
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
	w := &Watch{cfg: cfg, log: cfg.Logger, table: newTable(cfg.Self, reach), dialed: map[netip.Addr]bool{}, save: make(chan struct{}, 1)}
	w.before = w.recall()
	return w, nil
}

// Set says which nodes there are, all of them, with their addresses.
func (w *Watch) Set(nodes map[string]netip.Addr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.addrs != nil && maps.Equal(w.addrs, nodes) {
		return
	}
	w.addrs, w.names = maps.Clone(nodes), map[netip.Addr]string{}
	var list []netip.Addr
	for name, a := range nodes {
		if a.BitLen() == w.cfg.Self.BitLen() {
			w.names[a] = name
			list = append(list, a)
		}
	}
	w.table.set(list)
	now := time.Now()
	for _, name := range w.before {
		w.table.restore(nodes[name], now)
	}
	w.before = nil
}

// Silent lists the nodes whose hosts do not answer, though they did, by name.
func (w *Watch) Silent() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := slices.Clone(w.before)
	for name, a := range w.addrs { // an address may be that of several: a host that joined by another name
		if w.table.silent(a) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// Alive tells whether a node may be at work: its host answers, or never did, or it is this one that may be cut off. What
// only one node may have is taken over by this.
func (w *Watch) Alive(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.table.dead(w.addrs[node]) && !slices.Contains(w.before, node)
}

// Notify has f called each time that Silent or Alive may have changed. It must not block.
func (w *Watch) Notify(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.notify = append(w.notify, f)
}

// Reported takes in that a node's noded told the API something at a time: a silent host that does so lives.
func (w *Watch) Reported(node string, at time.Time) {
	w.mu.Lock()
	changed := w.table.reported(w.addrs[node], at)
	w.mu.Unlock()
	if changed {
		w.log.Info("host answers no pings and reports to the API all the same: its pods get connections again", "node", node)
		w.changed()
	}
}

// Run looks after the others until ctx ends. Where it cannot, a node does without: only the API's word counts then.
func (w *Watch) Run(ctx context.Context) error {
	var dials sync.WaitGroup
	defer dials.Wait()
	dials.Go(func() { w.keep(ctx) })
	said := ""
	for {
		err := w.watch(ctx, &dials)
		if err == nil {
			return nil
		}
		if err.Error() != said {
			said = err.Error()
			w.log.Warn("other hosts are not watched, will try again: Services leave a host that dies when the API says so", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(retry):
		}
	}
}

// watch makes rounds until ctx ends, or the socket fails.
func (w *Watch) watch(ctx context.Context, dials *sync.WaitGroup) error {
	s, err := open(w.cfg.Self)
	if err != nil {
		return err
	}
	defer s.close()
	t := time.NewTimer(every)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		if err := w.round(ctx, s, dials); err != nil {
			return err
		}
		t.Reset(every) // and no ticker: an answer always has this long
	}
}

func (w *Watch) round(ctx context.Context, s *socket, dials *sync.WaitGroup) error {
	w.mu.Lock()
	now := time.Now()
	var changed []netip.Addr
	err := s.receive(func(from netip.Addr) {
		if w.table.answered(from, now) {
			changed = append(changed, from)
		}
	}, func(from, at netip.Addr) {
		if w.names[from] != "" {
			w.table.look(at)
		}
	})
	do := w.table.round(now)
	changed = append(changed, do.changed...)
	w.say(changed)
	var all []netip.Addr
	if len(do.tell) > 0 && len(w.names) > reach { // else everybody looks after all
		all = slices.Collect(maps.Keys(w.names))
	}
	for _, a := range do.dial {
		if !w.dialed[a] {
			w.dialed[a] = true
			dials.Go(func() { w.dial(ctx, a) })
		}
	}
	w.mu.Unlock()

	unasked, wrong := s.ping(do.ping)
	if err := errors.Join(err, wrong); err != nil {
		return err
	}
	if len(unasked) > 0 {
		w.mu.Lock()
		for a, why := range unasked {
			w.table.unasked(a)
			if errors.Is(why, syscall.EPERM) {
				w.table.blocked(a)
			}
		}
		w.mu.Unlock()
	}
	for _, a := range do.tell {
		if err := s.tell(all, a); err != nil {
			return err
		}
	}
	if len(changed) > 0 || do.cut {
		w.changed()
	}
	return nil
}

// say logs which hosts fell silent and which are back: one line each, however many a switch took along.
func (w *Watch) say(changed []netip.Addr) {
	var gone, back []string
	for _, a := range changed {
		if w.table.silent(a) {
			gone = append(gone, w.names[a])
		} else {
			back = append(back, w.names[a])
		}
	}
	if len(gone) > 0 {
		w.log.Warn("hosts do not answer: their pods get no new connections from here while there are others", "nodes", strings.Join(gone, " "))
	}
	if len(back) > 0 {
		w.log.Info("hosts answer again", "nodes", strings.Join(back, " "))
	}
}

func (w *Watch) changed() {
	select {
	case w.save <- struct{}{}:
	default:
	}
	w.mu.Lock()
	list := slices.Clone(w.notify)
	w.mu.Unlock()
	for _, f := range list {
		f()
	}
}

// dial finds out whether a host's noded can be reached, or at least its kernel, which refuses the connection then.
func (w *Watch) dial(ctx context.Context, a netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(a.String(), strconv.Itoa(w.cfg.Port)))
	if err == nil {
		c.Close()
	}
	w.mu.Lock()
	delete(w.dialed, a)
	changed := (err == nil || errors.Is(err, syscall.ECONNREFUSED)) && w.table.spoke(a, err == nil, time.Now())
	name := w.names[a]
	w.mu.Unlock()
	if changed {
		w.log.Info("host answers no pings and lives all the same: its pods get connections again", "node", name)
		w.changed()
	}
}
