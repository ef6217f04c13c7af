package bgp

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// RestartTime is how long a router is asked to keep the routes of a connection that was closed.
const RestartTime = 20 * time.Second

// Peering is all that a session is opened with.
type Peering struct {
	Router   netip.AddrPort `json:"router"`
	Source   netip.Addr     `json:"source"` // invalid: the kernel chooses
	PeerASN  uint32         `json:"peerASN"`
	LocalASN uint32         `json:"localASN"`
	ID       netip.Addr     `json:"id"` // of this host, in the form of an IPv4 address
	// OtherHop is this host's address of the family that Router is not of; invalid: that family is not announced.
	// Without Multihop, an address of the session's interface takes its place if it is on another interface.
	OtherHop netip.Addr    `json:"otherHop"`
	Hold     time.Duration `json:"hold"` // in whole seconds, 3 or more
	Multihop bool          `json:"multihop"`
	Password string        `json:"password"` // empty: none
}

func (p Peering) internal() bool { return p.PeerASN == p.LocalASN }

// Route is how an address is announced.
type Route struct {
	Communities []Community `json:"communities,omitempty"`
	// Preference is for routers of the same AS; nil: 100.
	Preference *uint32 `json:"preference,omitempty"`
	// Standby makes the route worse than one without it, so that it is used only when that is gone.
	Standby bool `json:"standby,omitempty"`
}

// Routes are routes to single addresses.
type Routes map[netip.Addr]Route

// Community is two numbers of 16 bits, or three of 32: a large one.
type Community []uint32

// ParseCommunity reads "64512:100" or "4200000000:1:2".
func ParseCommunity(s string) (Community, error) {
	parts := strings.Split(s, ":")
	bits, ok := map[int]int{2: 16, 3: 32}[len(parts)]
	var c Community
	for _, p := range parts {
		n, err := strconv.ParseUint(p, 10, bits)
		if err != nil || !ok {
			return nil, fmt.Errorf("%q is no community: write two numbers of 16 bits (64512:100), or three of 32", s)
		}
		c = append(c, uint32(n))
	}
	return c, nil
}

// State is how a session is.
type State struct {
	Established bool      `json:"established"`
	Since       time.Time `json:"since"`  // when Established changed
	Routes      int       `json:"routes"` // that the router was given
	Drops       int       `json:"drops"`  // how often it has ended
	// Problem is why it is not established, or why the router lacks routes.
	Problem string `json:"problem,omitempty"`
}
