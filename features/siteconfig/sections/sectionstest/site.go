// Package sectionstest has a model of a site behind its admin socket.
package sectionstest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Site is a hostapi.Target that refuses what the real routes refuse. It has no route that removes a disk or a connection.
// Its fields may be used between requests.
type Site struct {
	Facts    sections.Facts
	Status   peer.Status
	Networks networks.Networks
	Security security.Settings
	Pools    map[string]sections.PoolState
	DNS      sitedns.Settings
	Fencing  fencingapi.FencingRequest
	Ceph     cephapi.Layout
	// UsedDisks has "NODE DEVICE" for each disk that is not empty.
	UsedDisks map[string]bool

	// Changes lists the paths of the requests that have changed something.
	Changes []string
	// Fault, if set, is called before and after each request. Its error replaces the response.
	Fault func(r *http.Request, served bool) error
	// CutStreams makes the progress of so many new changes of Ceph end while they are under way.
	CutStreams int

	mu  sync.Mutex
	mux *http.ServeMux
	// networkPolls and securityPolls are the reads for which a rollout still lasts.
	networkPolls, securityPolls int
}

const rolloutPolls = 3

// New returns a site as `controld init` creates it, with the given Ready nodes.
func New(nodes ...string) *Site {
	s := &Site{
		Facts:    sections.Facts{VirtualIP: "192.0.2.10", NodePortRange: "30000-32767", TokenAlgorithm: "ES256", Nodes: map[string]bool{}},
		Networks: networks.Default(networks.IPv4), Security: security.Settings{Profile: security.Standard},
		Pools: map[string]sections.PoolState{}, Fencing: fencingapi.FencingRequest{MaxFenced: "49%", LeaseTime: "40s"}, UsedDisks: map[string]bool{},
	}
	s.Join(nodes...)
	s.mux = hostapi.NewMux(hostapi.AdminSocket, s.routes())
	return s
}

// Join adds Ready nodes.
func (s *Site) Join(nodes ...string) {
	for _, node := range nodes {
		s.Facts.Nodes[node] = true
	}
}

// Send implements hostapi.Target.
func (s *Site) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if s.Fault != nil {
		if err := s.Fault(r, false); err != nil {
			return nil, err
		}
	}
	response := httptest.NewRecorder()
	s.mux.ServeHTTP(response, r.WithContext(context.Background())) //nolint:contextcheck // A server gets no value from its client.
	if s.Fault != nil {
		if err := s.Fault(r, true); err != nil {
			return nil, err
		}
	}
	return response.Result(), nil
}

func get[T any](route hostapi.Route[hostapi.None, T], value func() T) hostapi.Handler {
	return hostapi.Handle(route, func(context.Context, hostapi.None) (T, error) { return value(), nil })
}

// change serves a route whose check returns the function that makes the change, which may be nil.
func change[Request, Response any](s *Site, route hostapi.Route[Request, Response], check func(Request) (func(), error)) hostapi.Handler {
	return hostapi.Handle(route, func(ctx context.Context, request Request) (none Response, _ error) {
		commit, err := check(request)
		if err == nil && commit != nil && !hostapi.IsDryRun(ctx) {
			s.Changes = append(s.Changes, route.Path)
			commit()
		}
		return none, err
	})
}

func countDown(polls *int) []string {
	if *polls == 0 {
		return nil
	}
	*polls--
	return []string{"peer a"}
}

func (s *Site) routes() []hostapi.Handler {
	return []hostapi.Handler{
		get(sections.FactsRoute, func() sections.Facts { return s.Facts }),
		get(peer.StatusRoute, func() peer.Status { return s.Status }),
		get(sections.PoolsRoute, func() map[string]sections.PoolState { return s.Pools }),
		get(sitedns.SettingsRoute, func() sitedns.Settings { return s.DNS }),
		get(fencingapi.SettingsRoute, func() fencingapi.FencingRequest { return s.Fencing }),
		get(fencingapi.FencingRoute, func() fencingapi.FencingStatus { return fencingapi.FencingStatus{Enabled: s.Fencing.Enabled} }),
		get(cephapi.LayoutRoute, func() cephapi.Layout { return s.Ceph }),
		get(networksapi.NetworksRoute, func() networksapi.NetworksStatus {
			return networksapi.NetworksStatus{Networks: s.Networks, Waiting: countDown(&s.networkPolls)}
		}),
		get(securityapi.SecurityRoute, func() peer.SecurityStatus {
			return peer.SecurityStatus{Settings: s.Security, Pending: countDown(&s.securityPolls)}
		}),
		get(securityapi.EncryptionRoute, func() (e securityapi.SecretEncryption) {
			e.Keys = slices.Grow(e.Keys, 1)[:1]
			return e
		}),
		hostapi.Handle(securityapi.HardenRoute, s.harden),
		change(s, sections.SetPoolRoute, s.setPool),
		change(s, securityapi.ChangeAPINamesRoute, s.changeNames),
		change(s, sections.DeferRoute, func(d sections.Deferred) (func(), error) { return func() { s.Facts.Deferred = d }, nil }),
		change(s, sitedns.ChangeRoute, func(c sitedns.Change) (func(), error) {
			next, err := c.Apply(s.DNS)
			return func() { s.DNS = next }, err
		}),
		change(s, fencingapi.SetFencingRoute, func(r fencingapi.FencingRequest) (func(), error) {
			r.MaxFenced, r.LeaseTime = cmp.Or(r.MaxFenced, s.Fencing.MaxFenced), cmp.Or(r.LeaseTime, s.Fencing.LeaseTime)
			return func() { s.Fencing = r }, nil
		}),
		change(s, networksapi.AddFamilyRoute, func(r networksapi.FamilyRequest) (func(), error) {
			return s.grow(s.Networks.AddFamily(r.Family, r.Ranges))
		}),
		change(s, networksapi.ExpandPodNetworkRoute, func(r networksapi.ExpandRequest) (func(), error) { return s.grow(s.Networks.ExpandPods(r.Pods)) }),
		stream(s, cephapi.EnableRoute, s.enable),
		stream(s, cephapi.AddDiskRoute, s.addDisk),
		stream(s, cephapi.ConnectRoute, func(r cephapi.ConnectRequest) (func(bool), error) {
			return func(bool) { s.Ceph = cephapi.Layout{FSID: "external", Connection: &r} }, nil
		}),
	}
}

var errRollout = errors.New("a rollout is under way")

func (s *Site) grow(next networks.Networks, err error) (func(), error) {
	switch {
	case err != nil || next.Equal(s.Networks):
		return nil, err
	case s.networkPolls+s.securityPolls > 0:
		return nil, errRollout
	}
	return func() { s.Networks, s.networkPolls = next, rolloutPolls }, nil
}

func (s *Site) harden(_ context.Context, q securityapi.HardenRequest) (r securityapi.HardenResult, err error) {
	switch r.Settings, err = q.ApplyTo(s.Security); {
	case err != nil || r.Settings == s.Security:
	case s.networkPolls > 0:
		err = errRollout
	case !q.DryRun:
		s.Security, s.securityPolls, s.Changes = r.Settings, rolloutPolls, append(s.Changes, securityapi.HardenRoute.Path)
	}
	return r, err
}

func (s *Site) setPool(c sections.PoolChange) (func(), error) {
	return func() {
		s.Pools[c.Name] = sections.PoolState{Spec: c.Spec, InUse: s.Pools[c.Name].InUse}
	}, nil
}

func (s *Site) changeNames(c securityapi.APINamesChange) (func(), error) {
	names := map[string]bool{}
	for _, name := range slices.Concat(s.Facts.APINames, c.Add) {
		names[name] = true
	}
	for _, name := range c.Remove {
		if !names[name] {
			return nil, fmt.Errorf("%s is not an extra name", name)
		}
		delete(names, name)
	}
	return func() { s.Facts.APINames = slices.Sorted(maps.Keys(names)) }, nil
}

// stream serves a change of Ceph. The function that check returns finishes the change, or leaves it under way.
func stream[Request any](s *Site, route hostapi.Route[Request, hostapi.Raw], check func(Request) (func(finish bool), error)) hostapi.Handler {
	return hostapi.HandleRaw(route, func(w http.ResponseWriter, r *http.Request) {
		request, err := route.Decode(r)
		var commit func(bool)
		if err == nil {
			commit, err = check(request)
		}
		if err != nil {
			route.Errors.Write(w, err)
			return
		}
		last := cephapi.Progress{Done: true}
		if !hostapi.IsDryRun(r.Context()) {
			if s.CutStreams > 0 && route.Path != cephapi.ConnectRoute.Path {
				s.CutStreams, last = s.CutStreams-1, cephapi.Progress{Error: "the change continues"}
			}
			s.Changes = append(s.Changes, route.Path)
			commit(last.Done)
		}
		_ = json.NewEncoder(w).Encode(last) // The recorder does not fail.
	})
}

func (s *Site) enable(r cephapi.EnableRequest) (func(bool), error) {
	switch {
	case slices.ContainsFunc(r.Nodes, func(node string) bool { return !s.Facts.Nodes[node] }):
		return nil, errors.New("a node is not ready")
	case s.Ceph.Connection != nil, len(s.Ceph.Adding) > 0, s.Ceph.Enabling != nil && !slices.Equal(s.Ceph.Enabling, r.Nodes):
		return nil, errors.New("there is another Ceph cluster or another change")
	}
	return func(finish bool) {
		s.Ceph.FSID, s.Ceph.Monitors, s.Ceph.Unfinished, s.Ceph.Enabling = "own", r.Nodes, !finish, r.Nodes
		if finish {
			s.Ceph.Enabling = nil
		}
	}, nil
}

func (s *Site) addDisk(r cephapi.AddDiskRequest) (func(bool), error) {
	name, underWay := r.Node+" "+r.Device, slices.Contains(s.Ceph.Adding, r)
	switch {
	case underWay:
	case s.Ceph.FSID != "own" || s.Ceph.Unfinished || !s.Facts.Nodes[r.Node]:
		return nil, errors.New("the node or Ceph is not ready")
	case slices.ContainsFunc(s.Ceph.Adding, func(other cephapi.AddDiskRequest) bool { return other.Node == r.Node }):
		return nil, errors.New("another disk of the node is being added")
	case s.UsedDisks[name]:
		return nil, fmt.Errorf("%s is not empty", r.Device)
	}
	return func(finish bool) {
		if !underWay {
			s.UsedDisks[name] = true
			s.Ceph.Disks = append(s.Ceph.Disks, cephapi.AddedDisk{ID: len(s.Ceph.Disks), AddDiskRequest: r})
			slices.SortFunc(s.Ceph.Disks, func(a, b cephapi.AddedDisk) int { return strings.Compare(a.Node+" "+a.Device, b.Node+" "+b.Device) })
		}
		s.Ceph.Adding = slices.DeleteFunc(s.Ceph.Adding, func(other cephapi.AddDiskRequest) bool { return other == r })
		if !finish {
			s.Ceph.Adding = append(s.Ceph.Adding, r)
		}
	}, nil
}
