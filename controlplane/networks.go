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
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controlplane/authorities"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/networks"
)

// errAgain asks for a clean shutdown so that systemd restarts the peer. The API server reads its CIDRs only once per
// process.
var errAgain = errors.New("this peer is restarting")

// networksWithin limits a request that reads or changes the cluster's CIDRs, which needs a quorum.
const networksWithin = 20 * time.Second

// handleNetworks registers the admin routes of `controld networks`.
func (p *Peer) handleNetworks(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/networks", func(w http.ResponseWriter, r *http.Request) {
		s, err := p.networksStatus(r.Context())
		answer(w, s, err)
	})
	mux.HandleFunc("POST /v1/networks", func(w http.ResponseWriter, r *http.Request) {
		var q peer.FamilyRequest
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&q); err != nil {
			peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("read request: %w", err))
			return
		}
		answer(w, struct{}{}, p.addFamily(r.Context(), q))
	})
}

// serveNetworks returns the cluster's pod and Service CIDRs to a node.
func (p *Peer) serveNetworks(w http.ResponseWriter, r *http.Request) {
	n, err := p.networks(r.Context())
	answer(w, n, err)
}

// networks returns the cluster's current CIDRs, which may include an IP family added since this process started. The
// read is linearizable, because a stale response would remove that family from a node.
func (p *Peer) networks(ctx context.Context) (networks.Networks, error) {
	ctx, cancel := context.WithTimeout(ctx, networksWithin)
	defer cancel()
	var doc *seal.Contents
	err := p.writes.ReadIndex(ctx)
	if err == nil {
		doc, err = p.authorities.Document()
	}
	if err != nil {
		return networks.Networks{}, fmt.Errorf("read the cluster's networks: %w: see `controld status`", err)
	}
	if doc == nil {
		return p.id.Cluster.Networks()
	}
	return p.id.Cluster.Grown(doc.Cluster).Networks()
}

// serves reports whether both the store and the Kubernetes API of this peer are ready.
func (p *Peer) serves() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting == ""
}

// standing is a peer's reachability and the CIDRs that it serves.
type standing struct {
	name    string
	up      bool
	reports networks.Networks // empty if the peer's version cannot add an IP family
}

// standings returns the state of every peer, sorted by name.
func (p *Peer) standings(ctx context.Context) ([]standing, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	reports, err := p.authorities.Reports()
	if err != nil {
		return nil, err
	}
	var out []standing
	for _, m := range p.node.Status(ctx).Peers {
		s := standing{name: m.Member.Name, up: m.Reachable}
		if i := slices.IndexFunc(reports, func(r authorities.Report) bool { return r.ID == m.Member.ID.String() }); i >= 0 {
			s.reports = reports[i].Networks
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b standing) int { return strings.Compare(a.name, b.name) })
	return out, nil
}

// turnOf reports whether the named peer may restart to apply the CIDRs n. All peers before it in name order must
// already serve n, and the other peers must have a quorum without it. A peer that fails to come back therefore halts
// the rollout, and the cluster stays available.
func turnOf(name string, all []standing, n networks.Networks) bool {
	others := 0
	for _, s := range all {
		if s.name < name && !s.reports.Equal(n) {
			return false
		}
		if s.name != name && s.up {
			others++
		}
	}
	return others >= min(len(all)/2+1, len(all)-1) // one or two peers always lose quorum during a restart
}

// followNetworks returns ErrRestart once the cluster has a new IP family and it is this peer's turn to restart. If
// nextStart reports that the restart would fail, the peer keeps running.
func (p *Peer) followNetworks(ctx context.Context, nextStart func() error) error {
	told := ""
	for {
		var grown peer.Cluster
		select {
		case <-ctx.Done():
			return nil
		case grown = <-p.authorities.Grown():
		}
		n, err := grown.Networks()
		if err != nil {
			return err
		}
		all, err := p.standings(ctx)
		if err == nil && !turnOf(p.id.Name, all, n) {
			continue
		}
		if err == nil {
			err = nextStart()
		}
		var id peer.Identity
		if err == nil {
			id, err = peer.ReadIdentity(p.cfg.StateDir) // `controld join` may have changed the file since this process started
		}
		if err == nil {
			id.Cluster = grown
			err = peer.WriteIdentity(p.cfg.StateDir, id)
		}
		if err != nil {
			if err.Error() != told {
				told = err.Error()
				p.log.Warn("cannot apply the cluster's new networks; retrying", "error", err)
			}
			continue
		}
		p.log.Info("an IP family was added to the cluster; restarting this peer to apply it", "networks", n.String())
		return errAgain
	}
}

func (p *Peer) networksStatus(ctx context.Context) (s peer.NetworksStatus, err error) {
	if s.Networks, err = p.networks(ctx); err != nil {
		return s, err
	}
	peers, err := p.standings(ctx)
	if err != nil {
		return s, err
	}
	for _, o := range peers {
		if len(s.Networks.Pods) > 1 && !o.reports.Equal(s.Networks) {
			s.Waiting = append(s.Waiting, "peer "+o.name)
		}
	}
	client, err := p.client()
	if err != nil {
		return s, err
	}
	nodes, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return s, fmt.Errorf("list nodes: %w", err)
	}
	for i := range nodes.Items {
		node := &nodes.Items[i]
		of := peer.NodeNetworks{Name: node.Name, Blocks: node.Spec.PodCIDRs}
		for _, a := range node.Status.Addresses {
			if a.Type == corev1.NodeInternalIP {
				of.Addresses = append(of.Addresses, a.Address)
			}
		}
		if s.Nodes = append(s.Nodes, of); len(of.Blocks) < len(s.Networks.Pods) {
			s.Waiting = append(s.Waiting, "node "+node.Name)
		}
	}
	return s, nil
}

// addFamily adds a second IP family to the sealed document. It is idempotent.
func (p *Peer) addFamily(ctx context.Context, q peer.FamilyRequest) error {
	if p.id.Alone {
		return errDrill
	}
	ctx, cancel := context.WithTimeout(ctx, networksWithin)
	defer cancel()
	return p.authorities.Change(ctx, func(s authorities.Seen) (*seal.Contents, error) {
		doc := *s.Document
		was, err := s.Cluster.Grown(doc.Cluster).Networks()
		if err != nil {
			return nil, err
		}
		n, err := was.Gain(q.Family, q.Ranges)
		if err == nil && !n.Equal(was) {
			err = p.canGain(ctx, n.Gained())
		}
		doc.Cluster = doc.Cluster.WithNetworks(n)
		return &doc, err
	})
}

// canGain rejects new CIDRs that are too small, overlap a network of this host, or cannot be applied by every peer and
// node. Adding an IP family cannot be undone.
func (p *Peer) canGain(ctx context.Context, more networks.Networks) error {
	peers, err := p.standings(ctx)
	if err != nil {
		return err
	}
	nodes, err := p.nodeCertificates(ctx)
	if err != nil {
		return err
	}
	var behind []string
	for _, s := range peers {
		if !s.up || s.reports.Whole() != nil {
			behind = append(behind, "peer "+s.name)
		}
	}
	for _, n := range nodes {
		if n.Certificates == nil { // nodes of the first release report no certificates
			behind = append(behind, "node "+n.Name)
		}
	}
	if len(behind) > 0 {
		return fmt.Errorf("these hosts are down or run a version that cannot add an IP family: %s: start and upgrade them, or remove them, then run this again", strings.Join(behind, ", "))
	}
	pods := more.Pods[0]
	if room := 1 << (networks.BlockBits(pods) - pods.Bits()); room < len(nodes) {
		return fmt.Errorf("the cluster CIDR %s has room for only %d of the %d nodes, which need a /%d each: choose a larger CIDR", pods, room, len(nodes), networks.BlockBits(pods))
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("list this host's addresses: %w", err)
	}
	for _, a := range own {
		if used, err := netip.ParsePrefix(a.String()); err == nil {
			if err := more.Apart("a network of this host", used); err != nil {
				return err
			}
		}
	}
	return nil
}
