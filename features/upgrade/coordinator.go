package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/records"
)

// Keys of the store.
const (
	// Dir is the prefix of all keys that the hosts' tasks depend on.
	Dir                  = "/tripod/upgrade/"
	planKey              = Dir + "plan"
	lastEffectivePlanKey = "/tripod/upgraded" // the last plan that changed hosts, kept while a newer plan is in preflight
	waitReasonsKey       = "/tripod/upgrading"
	hostReportsKeyPrefix = "/tripod/upkeep/" // one key per host, named by Host.String
)

// storeTimeout limits a read or a write that needs a quorum.
const storeTimeout = 20 * time.Second

// Cluster is the Coordinator's access to the cluster.
type Cluster interface {
	// ID returns the cluster ID.
	ID() uint64
	// Peers returns all peers. Their Package field is not set.
	Peers(context.Context) []Member
	// Kube returns an API client, and all nodes and pods from the informer caches. A Cluster that is also a
	// podtable.Source need not return the pods.
	Kube() (kube kubernetes.Interface, nodes []*v1.Node, pods []*v1.Pod, err error)
	// Metrics returns the /metrics page of the named peer. The Coordinator does not call it.
	Metrics(ctx context.Context, peer string) (string, error)
	// Snapshot takes a snapshot and returns its location.
	Snapshot() (string, error)
}

// Coordinator reads and changes the upgrade plan. Every peer accepts requests and reports, and the leader runs Lead.
type Coordinator struct {
	Records records.Store
	Supply  *supply.Replicator
	Cluster Cluster
	Log     *slog.Logger
	// Drains, if it is set, adds warnings about disruptive drains to a plan.
	Drains DrainSimulator
	// Ceph, if it is set, is asked before a host stops.
	Ceph Ceph
	// Removals, if it is set, finds what the cluster uses and the target removes.
	Removals interface {
		CheckRemovals(ctx context.Context, target apisupport.Support) (health.Report, error)
	}
	// CheckSpace, if it is set, returns an error while the cluster refuses new objects, and so cannot replace evicted pods.
	CheckSpace func() error
	// Settings, if it is set, stops an upgrade while the peers' settings differ, and a rollback that would lose some.
	Settings SiteSettings
	// ApplySecurityDefaults, if it is set, is called at the end of an upgrade from 0.2.0, and returns notes for the operator.
	ApplySecurityDefaults func(context.Context) []string
	// Operations, if it is set, coordinates upgrades with the cluster's other operations.
	Operations *operations.Registry

	snapshots snapshotTaker
}

const sitePowerWait = "the upgrade waits until the site is powered on again and its hosts are back: see `controld status`; " +
	"if a host will not return, run `controld poweroff --cancel`"

// Progress is what `controld upgrade status -o json` prints.
type Progress struct {
	Plan
	// Waits lists what a running plan is waiting for.
	Waits []string `json:"waits,omitempty"`
}

// Plan returns the latest plan in the local store. Its ID is empty if there has been no upgrade.
func (k *Coordinator) Plan() (Plan, error) {
	p, _, err := k.readPlan()
	return p, err
}

func (k *Coordinator) readPlan() (Plan, records.Version, error) {
	var s storedPlan
	v, err := k.Records.Get(planKey, &s)
	if err == nil && s.Format > planFormat && s.Open() {
		return Plan{}, v, fmt.Errorf("the upgrade that is under way has format %d, but this version reads only format %d: finish or cancel it on a peer of the later version, or upgrade this peer with apt", s.Format, planFormat)
	}
	return s.plan().stopIfRestored(k.Cluster.ID()), v, err
}

// Installed returns the version of a host's daemon according to its last report.
func (k *Coordinator) Installed(h Host) string {
	var r upkeepapi.Report
	_, _ = k.Records.Get(hostReportsKeyPrefix+h.String(), &r) // on error the version is unknown
	return r.Installed[h.Role.daemonName()]
}

// Progress returns a plan and what it is waiting for. If id names the latest plan, it returns that plan. Otherwise a
// finished preflight check that changed nothing is skipped in favor of the last real upgrade.
func (k *Coordinator) Progress(id string) (p Progress, err error) {
	if p.Plan, err = k.Plan(); err != nil {
		return p, err
	}
	if p.ID != id {
		if p.Plan, err = k.lastEffectivePlan(p.Plan); err != nil {
			return p, err
		}
	}
	if !p.Runs() {
		return p, nil
	}
	if _, err := k.Records.Get(waitReasonsKey, &p.Waits); err != nil {
		return p, err
	}
	// The stored reasons are from before the pause.
	if k.Operations.Suspended(context.Background(), operation.Upgrade) {
		p.Waits = []string{sitePowerWait}
	}
	return p, nil
}

// CurrentProgress is Progress after the local store has caught up. Without a quorum it returns what this peer knows, and says
// in Waits that the plan cannot advance. It fails if the peer has never caught up, because its store may still be empty.
func (k *Coordinator) CurrentProgress(ctx context.Context, id string) (Progress, error) {
	behind := k.Records.ReadIndex(ctx)
	p, err := k.Progress(id)
	switch {
	case behind == nil || err != nil:
	case !k.Supply.CaughtUp():
		return Progress{}, fmt.Errorf("this peer has not caught up with the cluster since it started (%w): see `controld status`", behind)
	case p.Runs():
		p.Waits = []string{"this peer has no quorum, so the upgrade cannot continue: see `controld status`"}
	}
	return p, err
}

// updatePlan applies decide to the latest plan and stores the result. It retries on conflict.
func (k *Coordinator) updatePlan(ctx context.Context, decide func(p Plan, more map[string]any) (Plan, error)) (Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	var p Plan
	err := records.Retry(func() (err error) {
		p, err = k.tryUpdatePlan(ctx, decide)
		return err
	})
	return p, err
}

func (k *Coordinator) tryUpdatePlan(ctx context.Context, decide func(p Plan, more map[string]any) (Plan, error)) (Plan, error) {
	if err := k.Records.ReadIndex(ctx); err != nil {
		return Plan{}, fmt.Errorf("read the upgrade: %w: see `controld status`", err)
	}
	previous, v, err := k.readPlan()
	if err != nil {
		return previous, err
	}
	values := map[string]any{waitReasonsKey: nil}
	p, err := decide(previous, values)
	if err != nil {
		return p, err
	}
	if err := p.refuseBelowFloor(); err != nil {
		return p, err
	}
	if err := k.refuseUnsafeRollback(ctx, p); err != nil {
		return p, err
	}
	minor, err := k.refuseRollbackSkew(p)
	if err != nil || hostapi.IsDryRun(ctx) {
		return p, err
	}
	p.Cluster = k.Cluster.ID()
	values[planKey] = p.storedPlan()
	return p, k.Records.Write(ctx, values, v, minor)
}

// mayHaveChangedHosts reports whether the plan has changed any host, or may have.
func (p Plan) mayHaveChangedHosts() bool { return p.Stage != Preflight && !p.Check && len(p.Hosts) > 0 }

// Begin starts an upgrade. It fails if another one, or a conflicting operation, is in progress.
func (k *Coordinator) Begin(ctx context.Context, q Request) (p Plan, err error) {
	err = k.Operations.Admit(ctx, operation.Upgrade, func(ctx context.Context) error {
		p, err = k.storeNewPlan(ctx, q)
		return err
	})
	return p, err
}

func (k *Coordinator) storeNewPlan(ctx context.Context, q Request) (Plan, error) {
	return k.updatePlan(ctx, func(previous Plan, more map[string]any) (Plan, error) {
		if previous.Open() {
			return previous, errors.New("another upgrade is under way: see `controld upgrade status`")
		}
		if previous.mayHaveChangedHosts() {
			more[lastEffectivePlanKey] = previous.storedPlan()
		}
		members, _, err := k.membersAndReports(ctx)
		if err != nil {
			return previous, err
		}
		c, err := k.Supply.Catalog()
		if err != nil {
			return previous, err
		}
		p, err := newPlan(strings.ToLower(rand.Text()[:8]), q, members, c)
		if err != nil {
			return p, err
		}
		if p, err = p.rememberRollback(previous, q); err != nil {
			return p, err
		}
		return k.withEmulationNote(p, c)
	})
}

// lastEffectivePlan returns the plan that a rollback would undo. A preflight check that changed nothing does not count.
func (k *Coordinator) lastEffectivePlan(p Plan) (Plan, error) {
	if p.Open() || p.mayHaveChangedHosts() || p.Back {
		return p, nil
	}
	var last storedPlan
	_, err := k.Records.Get(lastEffectivePlanKey, &last)
	return last.plan(), err
}

// Command applies an operator's command to the stored plan; see the function Command. skip lists additional nodes to
// leave unchanged. Another operation can refuse only to resume an upgrade, because a rollback may be its remedy.
func (k *Coordinator) Command(ctx context.Context, command string, skip []string) (p Plan, err error) {
	if stored, err := k.Plan(); err != nil || command != "resume" || stored.Back || stored.Stopped == nil {
		return k.storeCommand(ctx, command, skip)
	}
	err = k.Operations.Admit(ctx, operation.Upgrade, func(ctx context.Context) error {
		p, err = k.storeCommand(ctx, command, skip)
		return err
	})
	return p, err
}

func (k *Coordinator) storeCommand(ctx context.Context, command string, skip []string) (Plan, error) {
	return k.updatePlan(ctx, func(p Plan, _ map[string]any) (_ Plan, err error) {
		if command == "back" {
			if p, err = k.lastEffectivePlan(p); err != nil {
				return p, err
			}
		}
		p.Skip = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Skip, skip))))
		previous := p
		if p, err = Command(p, command); err != nil {
			return p, err
		}
		return p, k.refuseStalePlan(ctx, previous, p)
	})
}

// StoreReport stores a host's report if it has changed.
func (k *Coordinator) StoreReport(ctx context.Context, h Host, r upkeepapi.Report) error {
	var previous upkeepapi.Report
	if _, err := k.Records.Get(hostReportsKeyPrefix+h.String(), &previous); err == nil && reflect.DeepEqual(previous, r) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return k.Records.Write(ctx, map[string]any{hostReportsKeyPrefix + h.String(): r})
}

// Needs adds to needs the packages that hosts have installed, are about to install, or may roll back to.
func (k *Coordinator) Needs(ctx context.Context, needs supply.Needs) error {
	_, reports, err := k.membersAndReports(ctx)
	p, planErr := k.Plan()
	last, lastErr := k.lastEffectivePlan(p)
	for _, h := range last.Hosts {
		for name, v := range h.Before {
			needs.Package(name, v, "`controld upgrade back`")
		}
	}
	for _, name := range upkeepapi.Own {
		if p.Open() {
			needs.Package(name, p.To, "the upgrade that is under way")
		}
		for host, r := range reports {
			needs.Package(name, r.Installed[name], host)
		}
	}
	return errors.Join(err, planErr, lastErr)
}

// membersAndReports returns all peers and nodes, and a possibly empty report for each.
func (k *Coordinator) membersAndReports(ctx context.Context) ([]Member, map[string]upkeepapi.Report, error) {
	_, nodes, _, err := k.Cluster.Kube()
	if err != nil {
		return nil, nil, err
	}
	all, err := records.List[upkeepapi.Report](k.Records, hostReportsKeyPrefix)
	if err != nil {
		return nil, nil, err
	}
	members := k.Cluster.Peers(ctx)
	for _, n := range nodes {
		members = append(members, memberFromNode(n))
	}
	reports := map[string]upkeepapi.Report{}
	for i, m := range members {
		r := all[m.String()]
		reports[m.String()], members[i].Package = r, r.Installed[m.Role.daemonName()]
	}
	return members, reports, nil
}

func memberFromNode(n *v1.Node) Member {
	m := Member{Host: Host{Role: Node, Name: n.Name}, Kubernetes: n.Status.NodeInfo.KubeletVersion, Unwell: describeUnreadyNode(n)}
	for _, a := range n.Status.Addresses {
		m.Addresses = append(m.Addresses, a.Address)
	}
	if kubenode.IsReady(n) {
		m.Unwell = ""
	}
	return m
}

// errStoreUnavailable means that the store is still opening or has no quorum. The peer reports that itself, and it does
// not imply that an upgrade is in progress.
var errStoreUnavailable = errors.New("read the upgrade")

// errCleanupDeferred means that no plan is running, and that the check for leftover cordons must wait for the API server.
var errCleanupDeferred = errors.New("check for leftover cordons")

// Lead executes plans until ctx is cancelled. While no plan is running, it only watches the store.
func (k *Coordinator) Lead(ctx context.Context) error {
	changed := k.Records.Changes(ctx, Dir)
	var t stageState
	for lastError := ""; ; {
		var again <-chan time.Time
		more, err := k.reconcileStep(ctx, &t)
		if more || err != nil {
			again = time.After(500 * time.Millisecond)
		}
		if err == nil {
			lastError = ""
		} else if ctx.Err() == nil && err.Error() != lastError && !errors.Is(err, records.ErrChanged) && !errors.Is(err, errStoreUnavailable) && !errors.Is(err, errCleanupDeferred) {
			lastError = err.Error()
			k.Log.Warn("the next upgrade step failed; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// stageState is the leader's in-memory state for the current stage. A new leader starts with an empty one.
type stageState struct {
	taskID                  string
	startedAt, healthySince time.Time
	blockingProblems        health.Report
	warnings                []string
	preflightDone           bool
	awaitingStartSince      time.Time // when the stage began to wait for suspended nodes
	drainSimulated          bool
	cephAskedAt             time.Time
	cephRefusal             error
	lockRefusal             string
}

func (k *Coordinator) reconcileStep(term context.Context, t *stageState) (more bool, err error) {
	ctx, cancel := context.WithTimeout(term, time.Minute)
	defer cancel()
	if err := k.Records.ReadIndex(ctx); err != nil { // an outdated plan would cordon and drain the wrong node
		return false, fmt.Errorf("%w: %w", errStoreUnavailable, err)
	}
	p, v, err := k.readPlan()
	if err != nil || p.ID == "" {
		return false, err
	}
	if id := p.taskID(); id != t.taskID {
		*t = stageState{taskID: id, startedAt: time.Now(), healthySince: time.Now()}
	}
	s := Observation{Waited: time.Since(t.startedAt), lockRefusal: t.lockRefusal}
	if s.Failure = k.runStage(ctx, p, &s, t); !p.Runs() {
		return false, s.Failure
	}
	next, waits := Next(p, s)
	next = k.withSecurityNotes(ctx, p, k.stopIfSettingsChanged(ctx, p, next))
	if p.Stage == Drain && next.ID == p.ID {
		next = next.withNotes(s.Warnings)
	}
	waits = waits[:min(len(waits), 10)]
	values := map[string]any{}
	var lock []records.Version
	if s.Failure == nil && next.Runs() && !next.Held {
		hadToWait := t.lockRefusal != ""
		t.lockRefusal = ""
		if lock, err = k.prepareLock(ctx, p, next, s, values); err != nil {
			t.lockRefusal = err.Error()
			next.Held, waits = true, []string{t.lockRefusal}
			next = next.noteWithdrawnTask(p)
			if p.Held && next.Then == "pause" {
				next = next.applyPendingCommand()
			}
		} else if hadToWait {
			t.startedAt = time.Now() // The host gets its full time for the task.
		}
	}
	if !reflect.DeepEqual(next, p) {
		h, _ := next.Current()
		k.Log.Info("upgrade", "id", next.ID, "stage", next.Stage, "host", h.Name, "stopped", next.Stopped)
		values[planKey], values[waitReasonsKey] = next.storedPlan(), nil
	} else {
		var published []string // read from the store: a write may have failed, or a command may have cleared it
		if _, err := k.Records.Get(waitReasonsKey, &published); err != nil || !slices.Equal(waits, published) {
			values[waitReasonsKey] = waits
		}
	}
	if len(values) == 0 {
		return true, nil
	}
	// The step may have used up its time, and that failure must be stored too.
	writeCtx, cancelWrite := context.WithTimeout(term, storeTimeout)
	defer cancelWrite()
	return true, k.Records.Write(writeCtx, values, append(lock, v)...)
}

// runStage performs the action of the current stage and observes the cluster.
func (k *Coordinator) runStage(ctx context.Context, p Plan, s *Observation, t *stageState) (err error) {
	kube, nodes, pods, err := k.Cluster.Kube()
	if err != nil && !p.Runs() {
		return fmt.Errorf("%w: %w", errCleanupDeferred, err)
	}
	if err != nil {
		return err
	}
	if !p.Runs() {
		return releaseCordons(ctx, kube, p)
	}
	if err := awaitSuspendedNodes(p, nodes, t); err != nil {
		return err
	}
	if p.Stage == Snapshot { // first, because it takes long and the health must be recent
		if s.Snapshot, err = k.snapshots.await(ctx, p.ID, k.Cluster.Snapshot); err != nil {
			return err
		}
	}
	members, err := k.observeCluster(ctx, p, s, t)
	if err != nil {
		return err
	}
	s.ceph = k.askCeph(ctx, p, *s, members, t)
	drained, blocked := p.DrainedNode(), p.Stage == Drain && len(p.stopObstacles(*s)) > 0
	if blocked && !slices.ContainsFunc(nodes, func(n *v1.Node) bool { return n.Name == drained && hasUpgradeTaintOrCordon(n) }) {
		drained = "" // a drain that cannot begin does not cordon either
	}
	since, err := syncCordons(ctx, kube, nodes, drained)
	switch {
	case err != nil:
	case p.Stage == Preflight && !t.preflightDone:
		err = k.preflight(ctx, p, members, kube, pods, t)
		if t.preflightDone = err == nil; t.preflightDone {
			t.blockingProblems = append(t.blockingProblems, k.checkCeph(ctx, p, *s)...)
		}
	case p.Stage == Drain && p.Then == "" && !blocked && drained != "":
		if !t.drainSimulated { // The pods may have moved since the preflight check.
			t.warnings, t.drainSimulated = k.simulateDrains(ctx, p, []Host{{Role: Node, Name: drained}}), true
		}
		s.Staying, err = drain(ctx, kube, drained, since)
	}
	s.failedChecks, s.Warnings = t.blockingProblems, t.warnings
	return err
}

// releaseCordons uncordons the nodes after a plan has finished or stopped. If the plan stopped after a node's drain,
// that node stays cordoned. The nodes are not read from a cache, because no later step would correct a mistake.
func releaseCordons(ctx context.Context, kube kubernetes.Interface, p Plan) error {
	nodes, err := listNodes(ctx, kube)
	if err != nil {
		return err
	}
	drained := p.DrainedNode()
	if p.Stage == Drain { // nothing has been installed on it yet
		drained = ""
	}
	_, err = syncCordons(ctx, kube, nodes, drained)
	return err
}

// observeCluster fills in the reports and the health of the members.
func (k *Coordinator) observeCluster(ctx context.Context, p Plan, s *Observation, t *stageState) (members []Member, err error) {
	if members, s.Reports, err = k.membersAndReports(ctx); err != nil {
		return nil, err
	}
	peers := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Role != Peer })
	s.PeerOfNode, s.mustAskCeph = map[string]string{}, k.mustAskCeph(p)
	for _, m := range members {
		if i := indexOfMemberOnSameHost(peers, m, Peer); i >= 0 && m.Role == Node {
			s.PeerOfNode[m.Name] = peers[i].Name
		}
		switch {
		case m.Unwell == "":
		case m.Role == Peer:
			s.Peers = append(s.Peers, m.String()+" "+m.Unwell)
		case !slices.Contains(p.Skip, m.Name):
			s.Nodes = append(s.Nodes, m.String()+" "+m.Unwell)
		}
	}
	if len(s.Peers)+len(s.Nodes) > 0 {
		t.healthySince = time.Now()
	}
	s.Well = time.Since(t.healthySince)
	return members, nil
}

// preflight records in t the problems that block the upgrade, and warnings about what might delay it.
func (k *Coordinator) preflight(ctx context.Context, p Plan, members []Member, kube kubernetes.Interface, pods []*v1.Pod, t *stageState) error {
	var problems health.Report
	if p.Drain {
		budgets, err := kube.PolicyV1().PodDisruptionBudgets("").List(ctx, metav1.ListOptions{})
		if err != nil {
			return fmt.Errorf("list disruption budgets: %w", err)
		}
		if source, ok := k.Cluster.(podtable.Source); ok {
			rows, err := source.PodRows()
			if err != nil {
				return err
			}
			pods = podtable.ToPods(rows, (*podtable.Row).Partial)
		}
		problems, t.warnings = checkDrain(pods, budgets.Items, func(node string) bool { return !slices.Contains(p.Skip, node) })
		problems = append(problems, k.checkSpaceForReplacements()...)
		t.warnings = append(t.warnings, k.simulateDrains(ctx, p, p.Hosts)...)
	}
	incompatible, err := k.checkVersions(ctx, p, members)
	if err != nil {
		return err
	}
	differences, err := k.checkSettings(ctx, p, members)
	t.blockingProblems = slices.Concat(problems, incompatible, differences)
	return err
}

// checkVersions returns the reasons why the cluster cannot move to the plan's Kubernetes version.
func (k *Coordinator) checkVersions(ctx context.Context, p Plan, members []Member) (problems health.Report, err error) {
	if p.System {
		return problems, nil
	}
	c, err := k.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	control, _ := targetPackageControlFields(c, p.To)
	kubernetes, err := version.ParseGeneric(control.Get(kubernetesVersionControlField))
	if err != nil {
		return append(problems, health.CheckVersions.Fail(fmt.Sprintf("controld %s does not declare its Kubernetes version", p.To),
			"choose another version with --to")), nil
	}
	problems, err = k.checkKubernetesVersion(ctx, control)
	return slices.Concat(checkFloor(members), checkSkew(p, kubernetes, members), problems), err
}
