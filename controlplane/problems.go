package controlplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/pki"
)

// problemsPath is where a peer tells the others of problems that only it can see, so that `controld status` reports them on
// every peer.
const problemsPath = "/tripod/v1/problems"

// hostProblems checks this host's network, which can change while controld runs.
func (p *Peer) hostProblems() []string {
	var problems []string
	if own, err := net.InterfaceAddrs(); err == nil {
		problems = addressProblems(p.id, own)
	}
	if vip, err := netip.ParseAddr(p.id.Cluster.VIP); err == nil && p.node.IsLeader() {
		// If there is no such interface, the leader's task reports that.
		if link, err := announce.Interface(vip); err == nil && link.Attrs().RawFlags&syscall.IFF_RUNNING == 0 {
			problems = append(problems, fmt.Sprintf("peer %s holds the virtual IP on %s, which has no link: check its cable and its switch port", p.id.Name, link.Attrs().Name))
		}
	}
	return problems
}

func addressProblems(id peer.Identity, own []net.Addr) []string {
	if slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(net.ParseIP(id.Address))
	}) {
		return nil
	}
	return []string{fmt.Sprintf("the host of peer %[1]s no longer has its address %[2]s: give it back, or run `controld member remove %[1]s` on another peer and `controld join --reset` on that host", id.Name, id.Address)}
}

func (p *Peer) serveProblems(w http.ResponseWriter, _ *http.Request) {
	problems := p.hostProblems()
	p.mu.Lock()
	term := p.term
	p.mu.Unlock()
	if term != nil {
		problems = append(problems, failingTasks(p.id.Name, term.status())...)
	}
	answer(w, problems, nil)
}

// failingTasks leaves out tasks that are merely starting, as all are after an election.
func failingTasks(leader string, tasks []peer.DutyStatus) []string {
	var problems []string
	for _, d := range tasks {
		if !d.Healthy && d.LastError != "" {
			problems = append(problems, fmt.Sprintf("%s is not healthy on the leader, %s: %s", d.Name, leader, d.LastError))
		}
	}
	return problems
}

// problemsOfOthers asks the peers that answer in Raft. The others are reported as unreachable anyway.
func (p *Peer) problemsOfOthers(ctx context.Context, peers []peer.PeerStatus) []string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	members := p.node.Members()
	found := make([][]string, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID != p.node.ID() && len(m.APIURLs) > 0 && slices.ContainsFunc(peers, func(s peer.PeerStatus) bool { return s.Name == m.Name && s.Reachable && s.Voter }) {
			wg.Go(func() { found[i] = askProblems(ctx, p.toPeers, m.Name, m.APIURLs[0]) })
		}
	}
	wg.Wait()
	return slices.Concat(found...)
}

// askProblems reports only what is certain. A peer that is slow, or runs a release without problemsPath, has none.
func askProblems(ctx context.Context, client *http.Client, name, url string) []string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+problemsPath, nil)
	if err != nil {
		return nil
	}
	resp, err := client.Do(req)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return []string{fmt.Sprintf("peer %s does not serve the Kubernetes API at %s: see `controld status` there", name, url)}
	}
	if err != nil {
		return nil
	}
	defer func() { _ = resp.Body.Close() }()
	var problems []string
	if peer.DecodeAnswer(resp, &problems) != nil {
		return nil
	}
	return problems
}

// lacksServingCertificate tells whether a node that has been Ready for some minutes reports no valid serving certificate.
func lacksServingCertificate(n *corev1.Node, now time.Time) bool {
	var certs []pki.Certificate
	if json.Unmarshal([]byte(n.Annotations[pki.CertificatesAnnotation]), &certs) != nil {
		return false // it does not report its certificates
	}
	settled := slices.ContainsFunc(n.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue && now.Sub(c.LastTransitionTime.Time) > 5*time.Minute
	})
	return settled && !slices.ContainsFunc(certs, func(c pki.Certificate) bool { return c.Name == "serving" && c.Ends.After(now) })
}
