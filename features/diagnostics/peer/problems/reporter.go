package problems

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/reachability"
	"github.com/tripod-cluster/tripod/internal/host/kerneltables"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// problemsRoute is where a peer tells the others of problems that only it can see, so that `controld status` reports them on
// every peer.
var problemsRoute = hostapi.Define[query, []health.Warning](hostapi.Spec{Path: "/tripod/v1/problems", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

// query is only for peers of 0.2.0, which answer with bare messages unless Format is "warnings".
type query struct {
	Format string `query:"format"`
}

// answerTimeout is how long another peer may take to answer.
const answerTimeout = 2500 * time.Millisecond

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	ID() raftfsm.PeerID
	IsLeader() bool
	Members() []raftfsm.Member
}

// Reporter detects this peer's problems and fetches those of the other peers. All fields are required.
type Reporter struct {
	Identity   peer.Identity
	Raft       Raft
	PeerClient *http.Client
	// LeaderTasks returns the health of the leader's tasks, or nil on a follower.
	LeaderTasks func() []peer.DutyStatus
	Nodes       *reachability.Monitor
	// Waiting returns what this peer waits for before it serves, or "" if it serves.
	Waiting func() string
	// Starting reports whether this peer is still starting.
	Starting func() bool
	// HostChecks returns the warnings of other components about this host.
	HostChecks func() []health.Warning
	// WithSince adds the time at which this peer first saw each warning.
	WithSince func([]health.Warning) []health.Warning
}

// HostProblems returns the problems of this host, such as its network configuration, which can change while controld runs.
func (r *Reporter) HostProblems() []health.Warning {
	var problems []health.Warning
	if own, err := net.InterfaceAddrs(); err == nil {
		problems = addressProblems(r.Identity, own)
	}
	if vip, err := netip.ParseAddr(r.Identity.Cluster.VIP); err == nil && r.Raft.IsLeader() {
		// If there is no such interface, the leader's task reports that.
		if link, err := announce.Interface(vip); err == nil && link.Attrs().RawFlags&syscall.IFF_RUNNING == 0 {
			problems = append(problems, health.Newf(health.VIPLinkDown, r.Identity.Name, "peer %s holds the virtual IP on %s, which has no link: check its cable and its switch port", r.Identity.Name, link.Attrs().Name))
		}
	}
	for _, warning := range kerneltables.Warnings() { // controld may not change sysctls.
		problems = append(problems, health.Newf(health.PeerKernelTableFull, r.Identity.Name, "on peer %s, %s", r.Identity.Name, warning))
	}
	return append(problems, r.HostChecks()...)
}

func addressProblems(id peer.Identity, own []net.Addr) []health.Warning {
	if slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(net.ParseIP(id.Address))
	}) {
		return nil
	}
	return []health.Warning{health.Newf(health.PeerAddressMissing, id.Name, "the host of peer %[1]s no longer has its address %[2]s: give it back, or run `controld readdress %[2]s=NEW`, with subnets if the whole site has moved; if it is a clone and the original still runs, only run `controld reset --yes` on the clone", id.Name, id.Address)}
}

// Routes returns the routes for other peers and for nodes.
func (r *Reporter) Routes() []hostapi.Handler {
	return append(r.Nodes.Routes(r.PeerClient, func() []string { return r.otherPeerURLs(nil) }), hostapi.Handle(problemsRoute, r.serveProblems))
}

// serveProblems returns the problems of this host and of its leader tasks to another peer.
func (r *Reporter) serveProblems(_ context.Context, _ query) ([]health.Warning, error) {
	if r.Starting() {
		return []health.Warning{health.Newf(health.PeerStarting, r.Identity.Name, "peer %s is starting", r.Identity.Name)}, nil
	}
	warnings := r.WithSince(append(r.HostProblems(), failingTasks(r.Identity.Name, r.LeaderTasks())...))
	if waiting := r.Waiting(); waiting != "" {
		warnings = append(warnings, health.Newf(health.PeerNotServing, r.Identity.Name, "peer %s is not serving: waiting for %s", r.Identity.Name, waiting))
	}
	return warnings, nil
}

// failingTasks returns a warning for each leader task that has failed. It omits tasks that are still starting, as all
// are after an election.
func failingTasks(leader string, tasks []peer.DutyStatus) []health.Warning {
	var problems []health.Warning
	for _, d := range tasks {
		if !d.Healthy && d.LastError != "" {
			problems = append(problems, health.Newf(health.LeaderTaskFailing, leader, "%s is not healthy on the leader, %s: %s", d.Name, leader, d.LastError).WithSubject(d.Name))
		}
	}
	return problems
}

// OtherPeerProblems fetches the problems of the other voters that are reachable over Raft. Unreachable peers are reported
// separately.
func (r *Reporter) OtherPeerProblems(ctx context.Context, peers []peer.PeerStatus) []health.Warning {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	members := r.Raft.Members()
	found := make([][]health.Warning, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID != r.Raft.ID() && len(m.APIURLs) > 0 && slices.ContainsFunc(peers, func(s peer.PeerStatus) bool { return s.Name == m.Name && s.Reachable && s.Voter }) {
			wg.Go(func() { found[i] = fetchPeerProblems(ctx, r.PeerClient, m.Name, m.APIURLs[0]) })
		}
	}
	wg.Wait()
	return slices.Concat(found...)
}

// fetchPeerProblems fetches the problems of one peer. Only a refusal proves that the peer does not serve. After a timeout
// or another error, its state is unknown.
func fetchPeerProblems(ctx context.Context, client *http.Client, name, url string) []health.Warning {
	warnings, err := hostapi.Call(ctx, hostapi.Endpoint{Client: client, URL: url}, problemsRoute, query{Format: "warnings"})
	if err == nil {
		return warnings
	}
	status, responded := errors.AsType[*hostapi.StatusError](err)
	if errors.Is(err, syscall.ECONNREFUSED) || responded && status.Code == http.StatusServiceUnavailable {
		return []health.Warning{health.Newf(health.PeerNotServing, name, "peer %s does not serve the Kubernetes API at %s: see `controld status` there", name, url)}
	}
	return []health.Warning{feature.Unchecked(name, "peer "+name, err)}
}

// LacksServingCertificate reports whether a node that has been Ready for five minutes lists no valid serving
// certificate.
func LacksServingCertificate(n *corev1.Node, now time.Time) bool {
	var certs []pki.Certificate
	if json.Unmarshal([]byte(n.Annotations[pki.CertificatesAnnotation]), &certs) != nil {
		return false // it does not report its certificates
	}
	settled := kubenode.IsReady(n) && now.Sub(kubenode.ReadyCondition(n).LastTransitionTime.Time) > 5*time.Minute
	return settled && !slices.ContainsFunc(certs, func(c pki.Certificate) bool { return c.Name == "serving" && c.Ends.After(now) })
}
