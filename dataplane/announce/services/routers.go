package services

import (
	"bytes"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce/bgp"
)

// router is a BGPPeer object, already validated and defaulted by the API server.
type router struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Address         netip.Addr           `json:"address"`
		Port            uint16               `json:"port"`
		SourceAddress   netip.Addr           `json:"sourceAddress"`
		PeerASN         uint32               `json:"peerASN"`
		LocalASN        uint32               `json:"localASN"`
		NodeSelector    metav1.LabelSelector `json:"nodeSelector"`
		IPFamilies      []corev1.IPFamily    `json:"ipFamilies"`
		HoldTimeSeconds uint16               `json:"holdTimeSeconds"`
		Multihop        bool                 `json:"multihop"`
		PasswordKey     string               `json:"passwordKey"`
	} `json:"spec"`
	nodeSelector labels.Selector
}

func (r *router) complete() (err error) {
	r.nodeSelector, err = metav1.LabelSelectorAsSelector(&r.Spec.NodeSelector)
	return err
}

func (r *router) selects(n *corev1.Node) bool {
	return n != nil && r.nodeSelector.Matches(labels.Set(n.Labels))
}

// acceptsAddress reports whether an address of a pool is advertised to this router.
func (r *router) acceptsAddress(a netip.Addr, p *addressPool) bool {
	f := [2]corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}[familyIndex(a)]
	return (len(r.Spec.IPFamilies) == 0 || slices.Contains(r.Spec.IPFamilies, f)) && (len(p.Spec.BGP.Peers) == 0 || slices.Contains(p.Spec.BGP.Peers, r.Name))
}

// peering returns a node's session settings for this router, without the password.
func (r *router) peering(self nodeInfo) bgp.Peering {
	id := self.internalIPs[0]
	if !id.IsValid() { // Any number is a valid router ID (RFC 6286), but some routers require a unicast address.
		v := rendezvousHashScore(self.name, 0)
		id = netip.AddrFrom4([4]byte{1 + byte(v>>24)%126, byte(v >> 16), byte(v >> 8), byte(v)})
	}
	s := r.Spec
	return bgp.Peering{Router: netip.AddrPortFrom(s.Address, s.Port), Source: s.SourceAddress, PeerASN: s.PeerASN, LocalASN: s.LocalASN,
		ID: id, OtherHop: self.internalIPs[1-familyIndex(s.Address)], Hold: time.Duration(s.HoldTimeSeconds) * time.Second, Multihop: s.Multihop}
}

// addressPool holds the fields of an AddressPool that affect BGP routes.
type addressPool struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Addresses []string `json:"addresses"`
		Announce  []string `json:"announce"`
		BGP       struct {
			Peers           []string `json:"peers"`
			Communities     []string `json:"communities"`
			LocalPreference *uint32  `json:"localPreference"`
		} `json:"bgp"`
	} `json:"spec"`
	route  bgp.Route
	ranges []pool.Range
}

func (p *addressPool) contains(a netip.Addr) bool {
	return slices.ContainsFunc(p.ranges, func(r pool.Range) bool { return r.Contains(a) })
}

func (p *addressPool) complete() error {
	for _, s := range p.Spec.Addresses {
		if r, err := pool.ParseRange(s); err == nil { // The pool's status reports invalid ranges.
			p.ranges = append(p.ranges, r)
		}
	}
	p.route.Preference = p.Spec.BGP.LocalPreference
	for _, s := range p.Spec.BGP.Communities {
		c, err := bgp.ParseCommunity(s)
		if err != nil {
			return err
		}
		p.route.Communities = append(p.route.Communities, c)
	}
	return nil
}

// bgpPasswordSecret is the Secret with the BGP passwords.
type bgpPasswordSecret struct {
	Data map[string][]byte `json:"data"`
}

func (s *bgpPasswordSecret) complete() error {
	for key, b := range s.Data {
		s.Data[key] = bytes.TrimRight(b, "\r\n") // A Secret created from a file often ends with a newline.
	}
	return nil
}
