package standby

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
)

// silenceLimit is how long noded may send nothing before it counts as hung. Resolvers wait five seconds.
const silenceLimit = 3 * updateInterval

// Config configures the standby process.
type Config struct {
	Dir       string     // normally RuntimeDir
	Inherited []*os.File // from the unit's descriptor store
	// Follow keeps the server's records current until ctx ends.
	Follow func(ctx context.Context, credentials Credentials, server *clusterdns.Server) error
	// FollowAfter is how long noded must be absent before Follow is called, so that a restart costs the peers no lists.
	FollowAfter time.Duration
	Log         *slog.Logger
}

// process is the state of the standby.
type process struct {
	cfg   Config
	tasks sync.WaitGroup

	mu          sync.Mutex
	sockets     socketSet
	dns         *DNS
	settings    sitedns.Settings
	records     recordSet // as noded sent them
	credentials *Credentials
	noded       *net.UnixConn // nil unless noded is attached
	detached    chan struct{} // closed when that attachment has ended
	takeover    *takeover     // nil unless the standby answers queries
	stopping    bool
}

// Run runs the standby until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	inherited, err := inheritSockets(cfg.Inherited)
	if err != nil {
		return err
	}
	p := &process{cfg: cfg, sockets: inherited}
	defer func() { p.sockets.close() }()
	listener, err := hostapi.ListenSocket(filepath.Join(cfg.Dir, socketName), 0o700)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	p.resume(ctx)
	_, _ = systemd.SdNotify(false, systemd.SdNotifyReady) // This fails outside of systemd.
	for ctx.Err() == nil {
		conn, err := listener.Accept()
		if err == nil {
			p.tasks.Go(func() { p.serve(ctx, conn.(*net.UnixConn)) })
		} else if ctx.Err() == nil {
			cfg.Log.Warn("cannot accept a connection from noded; retrying", "err", err)
			delay.Sleep(ctx, updateInterval)
		}
	}
	p.tasks.Wait()
	p.saveState()
	return nil
}

func (p *process) serve(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer p.detach(ctx, conn)
	decoder := json.NewDecoder(conn)
	done, err := p.answerRequest(conn, decoder)
	if err != nil && !errors.Is(err, errStopping) && ctx.Err() == nil {
		p.cfg.Log.Warn("cannot answer a request of noded", "err", err)
	}
	if err != nil || done != actionAttach {
		return
	}
	silence := time.AfterFunc(silenceLimit, func() { p.apply(ctx, conn, update{Stopping: true}) })
	defer silence.Stop()
	for {
		var u update
		if decoder.Decode(&u) != nil {
			return
		}
		silence.Reset(silenceLimit)
		p.apply(ctx, conn, u)
	}
}

func (p *process) answerRequest(conn *net.UnixConn, decoder *json.Decoder) (action, error) {
	if err := conn.SetDeadline(time.Now().Add(exchangeTimeout)); err != nil {
		return "", err
	}
	received, err := receiveSockets(conn)
	if err != nil {
		return "", err
	}
	defer received.close()
	var req request
	if err := decoder.Decode(&req); err != nil {
		return "", err
	}
	if req.Action == actionFetch || req.Action == actionDetach {
		p.awaitDetachment()
	}
	answer, sockets, err := p.execute(conn, req, received)
	if err != nil {
		return "", err
	}
	defer sockets.close()
	if err := sockets.send(conn); err != nil {
		return "", err
	}
	if err := json.NewEncoder(conn).Encode(answer); err != nil {
		return "", err
	}
	return req.Action, conn.SetDeadline(time.Time{})
}

var errStopping = errors.New("the standby is stopping")

// execute returns the reply to a request, with duplicates of the sockets that go with it.
func (p *process) execute(conn *net.UnixConn, req request, received socketSet) (answer reply, sockets socketSet, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopping {
		return reply{}, nil, errStopping
	}
	switch req.Action {
	case actionAttach:
		return reply{}, nil, p.attach(conn, req.DNS, received)
	case actionFetch:
		answer.Records = p.currentRecords()
	case actionDetach:
	case actionStop:
		p.stopping = true
		if p.noded != nil {
			return reply{}, nil, nil
		}
	default:
		return reply{}, nil, fmt.Errorf("unknown request %q", req.Action)
	}
	sockets, err = p.sockets.clone()
	return answer, sockets, err
}

// attach requires p.mu.
func (p *process) attach(conn *net.UnixConn, dns *DNS, received socketSet) error {
	sockets, err := received.clone()
	if err != nil {
		return err
	}
	if p.noded != nil {
		p.noded.Close()
		close(p.detached)
	}
	p.standDown()
	if err := sockets.storeInPlaceOf(p.sockets); err != nil {
		p.cfg.Log.Warn("cannot store the sockets in systemd; do not restart this unit while noded is stopped", "err", err)
	}
	p.sockets.close()
	p.noded, p.detached, p.dns, p.sockets = conn, make(chan struct{}), dns, sockets
	if dns == nil {
		p.records, p.credentials = nil, nil
	}
	setStatus("noded is running")
	return nil
}

func (p *process) apply(ctx context.Context, from *net.UnixConn, u update) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.noded != from {
		return
	}
	p.records = p.records.after(u)
	if u.Settings != nil {
		p.settings = *u.Settings
	}
	if u.Credentials != nil {
		p.credentials = u.Credentials
	}
	if u.Stopping {
		p.takeOver(ctx)
	} else {
		p.standDown()
	}
}

func (p *process) detach(ctx context.Context, conn *net.UnixConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.noded != conn {
		return
	}
	p.noded = nil
	close(p.detached)
	p.takeOver(ctx)
	if p.takeover == nil {
		setStatus("noded is not running")
	}
}

// awaitDetachment ends the attachment, after the updates that have already arrived were applied. A request on another
// connection can overtake them.
func (p *process) awaitDetachment() {
	p.mu.Lock()
	conn, detached := p.noded, p.detached
	p.mu.Unlock()
	if conn != nil {
		_ = conn.CloseRead() // It fails only if the connection is closed, which ends the attachment too.
		<-detached
	}
}

// setStatus sets the line in `systemctl status`.
func setStatus(line string) {
	_, _ = systemd.SdNotify(false, "STATUS="+line) // This fails outside of systemd.
}
