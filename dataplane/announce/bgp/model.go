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

// Peering holds the settings of a BGP session.
type Peering struct {
	Router   netip.AddrPort `json:"router"`
	Source   netip.Addr     `json:"source"` // if invalid, the kernel selects the source address
	PeerASN  uint32         `json:"peerASN"`
	LocalASN uint32         `json:"localASN"`
	ID       netip.Addr     `json:"id"` // this host's router ID, as an IPv4 address
	// OtherHop is the next hop for routes of the IP family that Router does not have. If it is invalid, that family is
	// not advertised. Without Multihop, a next hop on another interface is replaced by an address of the session's
	// interface.
	OtherHop netip.Addr    `json:"otherHop"`
	Hold     time.Duration `json:"hold"` // in whole seconds, 3 or more
	Multihop bool          `json:"multihop"`
	Password string        `json:"password"` // TCP MD5 password; optional
}

func (p Peering) isIBGP() bool { return p.PeerASN == p.LocalASN }

// Route holds the attributes with which an address is advertised.
type Route struct {
	Communities []Community `json:"communities,omitempty"`
	// Preference is the LOCAL_PREF sent to iBGP routers. The default is 100.
	Preference *uint32 `json:"preference,omitempty"`
	// Standby makes the route less preferred, so that the router uses it only if it has no regular route.
	Standby bool `json:"standby,omitempty"`
}

// Routes holds host routes (/32 or /128) by address.
type Routes map[netip.Addr]Route

// Community is a standard BGP community (two 16-bit numbers) or a large community (three 32-bit numbers).
type Community []uint32

// ParseCommunity reads "64512:100" or "4200000000:1:2".
func ParseCommunity(s string) (Community, error) {
	parts := strings.Split(s, ":")
	bits, ok := map[int]int{2: 16, 3: 32}[len(parts)]
	var c Community
	for _, p := range parts {
		n, err := strconv.ParseUint(p, 10, bits)
		if err != nil || !ok {
			return nil, fmt.Errorf("%q is not a BGP community: write two 16-bit numbers (64512:100) or three 32-bit numbers", s)
		}
		c = append(c, uint32(n))
	}
	return c, nil
}

// State is the status of a session.
type State struct {
	Established bool      `json:"established"`
	Since       time.Time `json:"since"`  // when Established changed
	Routes      int       `json:"routes"` // number of routes advertised to the router
	Drops       int       `json:"drops"`  // number of times the established session went down
	// Problem explains why the session is down, or why some routes are not advertised.
	Problem string `json:"problem,omitempty"`
}
