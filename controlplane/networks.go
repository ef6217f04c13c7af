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

// errAgain ends a peer in order, for systemd to start it again: Kubernetes' API takes its networks once in a process.
var errAgain = errors.New("this peer starts again")

// networksWithin bounds a request about the networks, which waits for a majority.
const networksWithin = 20 * time.Second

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

// serveNetworks tells a node the cluster's networks.
func (p *Peer) serveNetworks(w http.ResponseWriter, r *http.Request) {
	n, err := p.networks(r.Context())
	answer(w, n, err)
}

// networks are the cluster's by now, which may be more than this process began with. A majority is asked: a peer that
// lags must not take a family away from a node.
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

// serves tells whether both APIs of this peer answer.
func (p *Peer) serves() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting == ""
}

// standing is how far a peer is with the cluster's networks.
type standing struct {
	name    string
	up      bool
	reports networks.Networks // none: its version cannot follow
}

// standings are those of all peers, by their names.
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

// turnOf tells whether a peer may start again for the networks n: those before it serve with them, and the others have a
// majority without it. A peer that does not come back so stops all that are behind it, and the cluster serves on.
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
	return others >= min(len(all)/2+1, len(all)-1) // one or two peers never have one
}

// followNetworks ends with errAgain when the cluster has gained a family, and it is this peer's turn to take it up.
// A peer that would not come back, by nextStart, serves on.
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
			id, err = peer.ReadIdentity(p.cfg.StateDir) // `controld join` has written it since this process read it
		}
		if err == nil {
			id.Cluster = grown
			err = peer.WriteIdentity(p.cfg.StateDir, id)
		}
		if err != nil {
			if err.Error() != told {
				told = err.Error()
				p.log.Warn("the cluster's new networks are not taken up; tried again", "error", err)
			}
			continue
		}
		p.log.Info("the cluster has gained a family of addresses: this peer starts again with it", "networks", n.String())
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

// addFamily writes a second family into the sealed document. Asked again, it changes nothing.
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

// canGain refuses ranges that somebody could not follow, or uses: there is no way back.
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
		if n.Certificates == nil { // the first release tells of none
			behind = append(behind, "node "+n.Name)
		}
	}
	if len(behind) > 0 {
		return fmt.Errorf("these do not run, or run a version that cannot follow: %s: start and upgrade them, or remove them, then run this again", strings.Join(behind, ", "))
	}
	pods := more.Pods[0]
	if room := 1 << (networks.BlockBits(pods) - pods.Bits()); room < len(nodes) {
		return fmt.Errorf("the cluster CIDR %s has blocks for %d of the %d nodes: each takes a /%d; choose a larger one", pods, room, len(nodes), networks.BlockBits(pods))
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
