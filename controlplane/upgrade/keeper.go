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

	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/upkeep"
)

// Keys of the store.
const (
	// Dir has all that hosts' orders depend on.
	Dir        = "/tripod/upgrade/"
	planKey    = Dir + "plan"
	lastKey    = "/tripod/upgraded" // the last plan that has touched hosts, while another one looks
	waitsKey   = "/tripod/upgrading"
	reportsDir = "/tripod/upkeep/" // by Host.String
)

// Cluster is what a Keeper asks of its peer.
type Cluster interface {
	// ID is the cluster's.
	ID() uint64
	// Peers are all of them, as Members without their Package.
	Peers(context.Context) []Member
	// Kube is the API, with all nodes and pods as its caches have them.
	Kube() (kube kubernetes.Interface, nodes []*v1.Node, pods []*v1.Pod, err error)
	// Metrics is a peer's page of them.
	Metrics(ctx context.Context, peer string) (string, error)
	// Snapshot takes one, and says where it is.
	Snapshot() (string, error)
}

// Keeper is one peer's way to the plan. Any peer takes requests and reports; the leader runs Lead.
type Keeper struct {
	Records records.Store
	Supply  *supply.Keeper
	Cluster Cluster
	Log     *slog.Logger
}

// Progress is what `controld upgrade status -o json` prints.
type Progress struct {
	Plan
	// Waits is what a plan that runs waits for.
	Waits []string `json:"waits,omitempty"`
}

// Plan is the last one, as this peer knows it. Without an ID there has been none.
func (k *Keeper) Plan() (Plan, error) {
	p, _, err := k.read()
	return p, err
}

func (k *Keeper) read() (Plan, records.Version, error) {
	var s stored
	v, err := k.Records.Get(planKey, &s)
	return s.plan().in(k.Cluster.ID()), v, err
}

// Installed is the version of a host's daemon, by its last report.
func (k *Keeper) Installed(h Host) string {
	var r upkeep.Report
	_, _ = k.Records.Get(reportsDir+h.String(), &r) // then it is not known
	return r.Installed[h.Role.daemon()]
}

// Progress is the plan with what it waits for.
// With id it is that plan, if it is the newest; else a look that has changed nothing does not hide the last upgrade.
func (k *Keeper) Progress(id string) (p Progress, err error) {
	if p.Plan, err = k.Plan(); err == nil && p.ID != id {
		p.Plan, err = k.last(p.Plan)
	}
	if err == nil && p.Runs() {
		_, err = k.Records.Get(waitsKey, &p.Waits)
	}
	return p, err
}

// CurrentProgress is Progress after the local store has caught up. Without a quorum it returns what this peer knows, and says
// in Waits that the plan cannot advance. It fails if the peer has never caught up, because its store may still be empty.
func (k *Keeper) CurrentProgress(ctx context.Context, id string) (Progress, error) {
	behind := k.Records.ReadIndex(ctx)
	p, err := k.Progress(id)
	switch {
	case behind == nil || err != nil:
	case !k.Supply.CaughtUp():
		return Progress{}, fmt.Errorf("this peer has not caught up with the cluster since it started (%w): see `controld status`", behind)
	case p.Runs():
		p.Waits = []string{"this peer reaches no quorum, without which the upgrade cannot go on: see `controld status`"}
	}
	return p, err
}

// change writes what decide makes of the newest plan.
func (k *Keeper) change(ctx context.Context, decide func(p Plan, more map[string]any) (Plan, error)) (Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		if err := k.Records.ReadIndex(ctx); err != nil {
			return Plan{}, fmt.Errorf("read the upgrade: %w: see `controld status`", err)
		}
		p, v, err := k.read()
		if err != nil {
			return p, err
		}
		values := map[string]any{waitsKey: nil}
		if p, err = decide(p, values); err != nil {
			return p, err
		}
		p.Cluster = k.Cluster.ID()
		values[planKey] = p.stored()
		if err := k.Records.Write(ctx, values, v); !errors.Is(err, records.ErrChanged) {
			return p, err
		}
	}
}

// touched tells whether a plan has changed hosts, or may have.
func (p Plan) touched() bool { return p.Stage != Look && !p.Check && len(p.Hosts) > 0 }

// Begin begins an upgrade.
func (k *Keeper) Begin(ctx context.Context, q Request) (Plan, error) {
	return k.change(ctx, func(was Plan, more map[string]any) (Plan, error) {
		if was.Open() {
			return was, errors.New("another upgrade is under way: see `controld upgrade status`")
		}
		if was.touched() {
			more[lastKey] = was.stored()
		}
		members, _, err := k.members(ctx)
		if err != nil {
			return was, err
		}
		c, err := k.Supply.Catalog()
		if err != nil {
			return was, err
		}
		return begin(strings.ToLower(rand.Text()[:8]), q, members, c)
	})
}

// last is the plan that back would undo: a look that has changed nothing does not take its place.
func (k *Keeper) last(p Plan) (Plan, error) {
	if p.Open() || p.touched() || p.Back {
		return p, nil
	}
	var last stored
	_, err := k.Records.Get(lastKey, &last)
	return last.plan(), err
}

// Command takes an operator's word: see the function of this name. skip are more nodes to leave as they are.
func (k *Keeper) Command(ctx context.Context, word string, skip []string) (Plan, error) {
	return k.change(ctx, func(p Plan, _ map[string]any) (_ Plan, err error) {
		if word == "back" {
			if p, err = k.last(p); err != nil {
				return p, err
			}
		}
		p.Skip = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Skip, skip))))
		if p, err = Command(p, word); err != nil || !p.Held || !p.Runs() {
			return p, err
		}
		// The health is checked here too, because a leader of an earlier release would never clear Held.
		var s Seen
		if _, err := k.observe(ctx, p, &s, &timing{}); err == nil {
			p.Held = len(p.blockers(s)) > 0
		}
		return p, nil
	})
}

// Tell takes a host's report.
func (k *Keeper) Tell(ctx context.Context, h Host, r upkeep.Report) error {
	var was upkeep.Report
	if _, err := k.Records.Get(reportsDir+h.String(), &was); err == nil && reflect.DeepEqual(was, r) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return k.Records.Write(ctx, map[string]any{reportsDir + h.String(): r})
}

// Needs notes the packages that hosts have, are about to get, or may go back to.
func (k *Keeper) Needs(ctx context.Context, needs supply.Needs) error {
	_, reports, err := k.members(ctx)
	p, planErr := k.Plan()
	last, lastErr := k.last(p)
	for _, h := range last.Hosts {
		for name, v := range h.Before {
			needs.Package(name, v, "`controld upgrade back`")
		}
	}
	for _, name := range upkeep.Own {
		if p.Open() {
			needs.Package(name, p.To, "the upgrade that is under way")
		}
		for host, r := range reports {
			needs.Package(name, r.Installed[name], host)
		}
	}
	return errors.Join(err, planErr, lastErr)
}

// members are peers and nodes, with a report for each, which may be empty.
func (k *Keeper) members(ctx context.Context) ([]Member, map[string]upkeep.Report, error) {
	_, nodes, _, err := k.Cluster.Kube()
	if err != nil {
		return nil, nil, err
	}
	all, err := records.List[upkeep.Report](k.Records, reportsDir)
	if err != nil {
		return nil, nil, err
	}
	members := k.Cluster.Peers(ctx)
	for _, n := range nodes {
		members = append(members, nodeMember(n))
	}
	reports := map[string]upkeep.Report{}
	for i, m := range members {
		r := all[m.String()]
		reports[m.String()], members[i].Package = r, r.Installed[m.Role.daemon()]
	}
	return members, reports, nil
}

func nodeMember(n *v1.Node) Member {
	m := Member{Host: Host{Role: Node, Name: n.Name}, Kubernetes: n.Status.NodeInfo.KubeletVersion, Unwell: "is not ready: mend it, or --skip it"}
	for _, a := range n.Status.Addresses {
		m.Addresses = append(m.Addresses, a.Address)
	}
	if slices.ContainsFunc(n.Status.Conditions, func(c v1.NodeCondition) bool { return c.Type == v1.NodeReady && c.Status == v1.ConditionTrue }) {
		m.Unwell = ""
	}
	return m
}

// errNoCurrentState means that the store is still opening or has no quorum. The peer reports that itself, and it does
// not imply that an upgrade is in progress.
var errNoCurrentState = errors.New("read the upgrade")

// Lead carries plans on until ctx ends. Without one that runs it waits for the store alone.
func (k *Keeper) Lead(ctx context.Context) error {
	changed := k.Records.Changes(ctx, Dir)
	var t timing
	for told := ""; ; {
		var again <-chan time.Time
		more, err := k.step(ctx, &t)
		if more || err != nil {
			again = time.After(500 * time.Millisecond)
		}
		if err == nil {
			told = ""
		} else if ctx.Err() == nil && err.Error() != told && !errors.Is(err, records.ErrChanged) && !errors.Is(err, errNoCurrentState) {
			told = err.Error()
			k.Log.Warn("the upgrade's next step failed, and is tried again", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// timing is what a leader remembers of a stage. Another one begins anew.
type timing struct {
	order       string
	began, well time.Time
	obstacles   []string
	warnings    []string
	looked      bool
}

func (k *Keeper) step(ctx context.Context, t *timing) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := k.Records.ReadIndex(ctx); err != nil { // an outdated plan would cordon and drain the wrong node
		return false, fmt.Errorf("%w: %w", errNoCurrentState, err)
	}
	p, v, err := k.read()
	if err != nil || p.ID == "" {
		return false, err
	}
	if id := p.orderID(); id != t.order {
		*t = timing{order: id, began: time.Now(), well: time.Now()}
	}
	s := Seen{Waited: time.Since(t.began)}
	if s.Failure = k.see(ctx, p, &s, t); !p.Runs() {
		return false, s.Failure
	}
	next, waits := Next(p, s)
	waits = waits[:min(len(waits), 10)]
	values := map[string]any{}
	if !reflect.DeepEqual(next, p) {
		h, _ := next.Current()
		k.Log.Info("upgrade", "id", next.ID, "stage", next.Stage, "host", h.Name, "stopped", next.Stopped)
		values[planKey], values[waitsKey] = next.stored(), nil
	} else {
		var published []string // read from the store: a write may have failed, or a command may have cleared it
		if _, err := k.Records.Get(waitsKey, &published); err != nil || !slices.Equal(waits, published) {
			values[waitsKey] = waits
		}
	}
	if len(values) == 0 {
		return true, nil
	}
	return true, k.Records.Write(ctx, values, v)
}

// see does what the stage says, and observes the cluster.
func (k *Keeper) see(ctx context.Context, p Plan, s *Seen, t *timing) (err error) {
	kube, nodes, pods, err := k.Cluster.Kube()
	if err != nil {
		return err
	}
	if !p.Runs() {
		return settleCordons(ctx, kube, p)
	}
	if p.Stage == Snapshot { // first, because it takes long and the health must be recent
		if s.Snapshot, err = k.Cluster.Snapshot(); err != nil {
			return err
		}
	}
	members, err := k.observe(ctx, p, s, t)
	if err != nil {
		return err
	}
	emptied, blocked := p.Emptied(), p.Stage == Drain && len(p.blockers(*s)) > 0
	if blocked && !slices.ContainsFunc(nodes, func(n *v1.Node) bool { return n.Name == emptied && isMarked(n) }) {
		emptied = "" // a drain that cannot begin does not cordon either
	}
	since, err := syncCordons(ctx, kube, nodes, emptied)
	switch {
	case err != nil:
	case p.Stage == Look && !t.looked:
		err = k.preflight(ctx, p, members, kube, pods, t)
		t.looked = err == nil
	case p.Stage == Drain && p.Then == "" && !blocked && emptied != "":
		s.Staying, err = drain(ctx, kube, emptied, since)
	}
	s.Obstacles, s.Warnings = t.obstacles, t.warnings
	return err
}

// settleCordons releases the nodes after a plan has ended or stopped. A node that stopped after its drain stays cordoned. No
// later step would correct a mistake, so the nodes are not taken from a cache.
func settleCordons(ctx context.Context, kube kubernetes.Interface, p Plan) error {
	nodes, err := listNodes(ctx, kube)
	if err != nil {
		return err
	}
	emptied := p.Emptied()
	if p.Stage == Drain { // nothing has been installed on it yet
		emptied = ""
	}
	_, err = syncCordons(ctx, kube, nodes, emptied)
	return err
}

// observe fills in the reports and the health of the members.
func (k *Keeper) observe(ctx context.Context, p Plan, s *Seen, t *timing) (members []Member, err error) {
	if members, s.Reports, err = k.members(ctx); err != nil {
		return nil, err
	}
	peers := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Role != Peer })
	s.PeerOfNode = map[string]string{}
	for _, m := range members {
		if i := onSameHost(peers, m, Peer); i >= 0 && m.Role == Node {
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
		t.well = time.Now()
	}
	s.Well = time.Since(t.well)
	return members, nil
}

// preflight records in t what would stop the upgrade, and what might hold it up.
func (k *Keeper) preflight(ctx context.Context, p Plan, members []Member, kube kubernetes.Interface, pods []*v1.Pod, t *timing) error {
	var stops []string
	if p.Drain {
		budgets, err := kube.PolicyV1().PodDisruptionBudgets("").List(ctx, metav1.ListOptions{})
		if err != nil {
			return fmt.Errorf("list disruption budgets: %w", err)
		}
		stops, t.warnings = checkDrain(pods, budgets.Items, func(node string) bool { return !slices.Contains(p.Skip, node) })
	}
	incompatible, err := k.checkVersions(ctx, p, members)
	t.obstacles = append(stops, incompatible...)
	return err
}

// checkVersions says why the cluster cannot go to the plan's version of Kubernetes.
func (k *Keeper) checkVersions(ctx context.Context, p Plan, members []Member) (stops []string, err error) {
	if p.System {
		return stops, nil
	}
	c, err := k.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	control, _ := target(c, p.To)
	kubernetes, err := version.ParseGeneric(control.Get(kubernetesField))
	if err != nil {
		return append(stops, fmt.Sprintf("controld %s does not say which Kubernetes it is, as the first release does not: it is installed by hand", p.To)), nil
	}
	stops = append(stops, skew(p, kubernetes, members)...)
	for _, m := range members {
		if m.Role == Peer && m.Unwell == "" {
			metrics, err := k.Cluster.Metrics(ctx, m.Name)
			if err != nil {
				return nil, fmt.Errorf("ask %s which APIs are in use: %w", m, err)
			}
			stops = append(stops, removed(m.Name, metrics, kubernetes)...)
		}
	}
	return stops, nil
}
