package standby

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
)

// stateFile exists only during a takeover, so that a restarted standby never answers beside noded with old records.
const stateFile = "takeover.json"

// takeover is one period in which the standby answers queries.
type takeover struct {
	server *clusterdns.Server
	stop   context.CancelFunc
}

type savedState struct {
	DNS      *DNS                  `json:"dns"`
	Settings sitedns.Settings      `json:"settings"`
	Records  []*clusterdns.Service `json:"records"`
}

// takeOver starts to answer queries, unless noded does not serve cluster DNS either. It requires p.mu.
func (p *process) takeOver(ctx context.Context) {
	if p.takeover != nil || p.dns == nil || ctx.Err() != nil {
		return
	}
	files, err := p.sockets.dnsFiles(p.dns.Addr)
	if err != nil {
		p.cfg.Log.Warn("cannot answer DNS queries in place of noded", "err", err)
		return
	}
	closeFiles := func() {
		for _, file := range files {
			file.Close()
		}
	}
	cfg := p.dns.serverConfig()
	cfg.Inherited, cfg.Logger = files, p.cfg.Log
	server, err := clusterdns.New(cfg)
	if err != nil {
		closeFiles()
		p.cfg.Log.Warn("cannot answer DNS queries in place of noded", "err", err)
		return
	}
	server.Configure(p.settings)
	server.Restore(p.records.list())
	ctx, stop := context.WithCancel(ctx)
	p.takeover = &takeover{server: server, stop: stop}
	p.tasks.Go(func() {
		_ = server.Run(ctx) // It retries after errors, and returns nil when ctx ends.
		closeFiles()
		debug.FreeOSMemory()
	})
	if credentials := p.credentials; credentials != nil {
		p.tasks.Go(func() { p.follow(ctx, *credentials, server) })
	}
	setStatus("answering DNS queries in place of noded")
	p.saveState()
}

func (p *process) follow(ctx context.Context, credentials Credentials, server *clusterdns.Server) {
	if !delay.Sleep(ctx, p.cfg.FollowAfter) {
		return
	}
	if err := p.cfg.Follow(ctx, credentials, server); err != nil {
		p.cfg.Log.Warn("cannot watch the Services; the DNS records stay as they are until noded runs", "err", err)
	}
	debug.FreeOSMemory()
}

// standDown leaves the queries to noded. Those that were already read are still answered. It requires p.mu.
func (p *process) standDown() {
	if p.takeover == nil {
		return
	}
	p.takeover.stop()
	p.takeover = nil
	p.cfg.Log.Info("noded answers DNS queries again")
	setStatus("noded is running")
	if err := os.Remove(filepath.Join(p.cfg.Dir, stateFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.cfg.Log.Warn("cannot remove the saved DNS records", "err", err)
	}
}

// currentRecords requires p.mu.
func (p *process) currentRecords() []*clusterdns.Service {
	if p.takeover != nil {
		return p.takeover.server.Records()
	}
	return p.records.list()
}

// saveState requires p.mu, or that all tasks have ended.
func (p *process) saveState() {
	if p.takeover == nil {
		return
	}
	err := statefile.Write(filepath.Join(p.cfg.Dir, stateFile), savedState{DNS: p.dns, Settings: p.settings, Records: p.currentRecords()})
	if err != nil {
		p.cfg.Log.Warn("cannot save the DNS records; do not restart this unit while noded is stopped", "err", err)
	}
}

// resume continues the takeover of an earlier process.
func (p *process) resume(ctx context.Context) {
	saved, err := statefile.Read[savedState](filepath.Join(p.cfg.Dir, stateFile))
	if err != nil {
		p.cfg.Log.Warn("cannot read the saved DNS records; queries fail until noded runs", "err", err)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dns, p.settings, p.records = saved.DNS, saved.Settings, newRecordSet(saved.Records)
	setStatus("waiting for noded")
	p.takeOver(ctx)
}
