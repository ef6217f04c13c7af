package leader

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/informers"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/scheduling"
	"github.com/tripod-cluster/tripod/scheduling/profile"
)

// controllersTask is the name of the task that runs the controllers and the scheduler.
const controllersTask = "controllers-and-scheduler"

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	Leadership() <-chan raftfsm.Leadership
	ReadIndex(ctx context.Context) error
	Members() []raftfsm.Member
	Status(ctx context.Context) raftfsm.Status
}

// Runner starts the leader's tasks when this peer wins an election, and stops them when it loses the leadership. All
// exported fields are required.
type Runner struct {
	Config   peer.Config
	Identity peer.Identity
	Profiles *profile.Config // scheduler profiles
	PKI      pki.Dir
	Raft     Raft
	Version  string // what this peer announces as its raftfsm.Member.Version
	API      *localapi.Handle
	Metrics  *Metrics
	// Ledger records the client certificates that the CSR controller signs.
	Ledger credentials.Ledger
	// NewTasks creates the tasks that run beside the controllers and the scheduler. It is called once per term.
	NewTasks func() []*Task
	// CAChanged returns a channel that is closed after the next change of this peer's CAs.
	CAChanged func() <-chan struct{}
	// FeatureControllers is called whenever the controllers start.
	FeatureControllers func() ([]controllers.FeatureController, error)
	// NodeLiveness gives the node controller the heartbeats of all peers.
	NodeLiveness *controllers.NodeLiveness
	// Paused reports whether a site power-off has paused evictions and autoscaling.
	Paused func() bool
	// VolumeRestorer fills the volumes that the provisioner creates for a restore.
	VolumeRestorer restoreclaim.Restorer
	// KeptForBackup delays the deletion of volumes.
	KeptForBackup diskprovisioner.KeptForBackup
	// Ceph creates the provisioner's volumes on Ceph.
	Ceph diskprovisioner.Ceph
	// CheckLeader returns an error if the cluster has no leader.
	CheckLeader func() error
	// Fatal exits the process.
	Fatal func(error)
	Log   *slog.Logger

	standbys standbySupervisor

	mu   sync.Mutex
	term *Term // nil unless this peer is the leader
}

// Term is the state of one leadership term.
type Term struct {
	runner *Runner
	tasks  []*Task

	// These are guarded by runner.mu.
	controllerManager *controllers.Manager
	scheduler         *scheduling.Scheduler
	caches            informers.SharedInformerFactory
}

// createTasks creates the tasks of the term. A restore drill has none, because it must not act on production's objects.
func (t *Term) createTasks() []*Task {
	if t.runner.Identity.Alone {
		return nil
	}
	t.tasks = append([]*Task{NewTask(controllersTask, t.restartOnCAChange(t.runControllers))}, t.runner.NewTasks()...)
	return t.tasks
}

// CurrentTerm returns the running leadership term, or nil on a follower.
func (r *Runner) CurrentTerm() *Term {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.term
}

// Status returns the status of the current term, or nil on a follower.
func (r *Runner) Status() []peer.DutyStatus {
	if term := r.CurrentTerm(); term != nil {
		return term.Status()
	}
	return nil
}

// runTerm runs the tasks of one term until ctx is cancelled, and returns when all of them have stopped.
func (r *Runner) runTerm(ctx context.Context, term uint64) {
	log := r.Log.With("term", term)
	log.Info("leading: starting the scheduler and the controllers")
	t := &Term{runner: r}
	tasks := t.createTasks()
	r.setTerm(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		superviseTasks(ctx, log, tasks)
	}()
	<-ctx.Done()
	if ended := time.Now(); !waitForStop(done, runtime.Gosched) {
		r.Fatal(fmt.Errorf("the tasks of term %d did not stop within %v of its end: %s", term, time.Since(ended).Round(time.Second), strings.Join(runningTasks(tasks), ", ")))
	}
	r.setTerm(nil)
	r.Metrics.current.Store(nil)
	log.Info("no longer leading: scheduler and controllers have stopped")
}

// Status returns the health of each task, of the scheduler and of each controller.
func (t *Term) Status() []peer.DutyStatus {
	var out []peer.DutyStatus
	for _, d := range t.tasks {
		if d.unused != nil && d.unused() {
			continue
		}
		out = append(out, d.status())
	}
	r := t.runner
	r.mu.Lock()
	m, s := t.controllerManager, t.scheduler
	r.mu.Unlock()
	if s != nil {
		d := peer.DutyStatus{Name: "scheduler", Healthy: true}
		if err := s.Health(); err != nil {
			d.Healthy, d.Message = false, err.Error()
		}
		out = append(out, d)
	}
	if m != nil {
		for _, c := range m.Health() {
			out = append(out, peer.DutyStatus{Name: "controller/" + c.Name, Healthy: c.Healthy, Message: c.Message, Restarts: c.Restarts, LastError: c.LastError})
		}
	}
	return out
}

// Run runs the tasks whenever this peer is the Raft leader, until ctx is cancelled.
func (r *Runner) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.standbys.offers = make(chan *standby)
	failed := make(chan error, 1)
	if !r.Identity.Alone {
		go func() {
			if err := r.prepareStandbys(ctx); ctx.Err() == nil {
				failed <- err
			}
		}()
	}
	changes := r.Raft.Leadership()
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-failed:
			return fmt.Errorf("prepare the scheduler and the controllers: %w", err)
		case l, ok := <-changes:
			if !ok {
				return nil
			}
			stop()
			stop = func() {}
			if !l.IsLeader {
				continue
			}
			lctx, cancel := context.WithCancel(ctx)
			done := make(chan struct{})
			go func() {
				defer close(done)
				r.runTerm(lctx, l.Term)
			}()
			stop = func() { cancel(); <-done }
		}
	}
}

func (r *Runner) setTerm(t *Term) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term = t
}

// Feature reports a failing standby, and transfers the leadership of a peer that is still starting.
func (r *Runner) Feature(p *feature.Peer) feature.Feature {
	handover := readiness.Handover{
		HasBeenReady: r.API.HasBeenReady, Transfer: p.Raft.TransferLeadership, Log: p.Log,
		Successors: func(ctx context.Context) []raftfsm.Member {
			return readiness.Successors(ctx, p.Hosts.Peers, p.Raft.ID(), p.Raft.Status(ctx).Peers)
		},
	}
	return feature.Feature{
		LeaderTasks:  []feature.LeaderTask{feature.ReadyAtOnce("startup-handover", handover.Run)},
		HostWarnings: r.StandbyWarnings,
	}
}
