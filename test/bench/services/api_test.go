//go:build system

package services

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"strconv"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/utils/ptr"
)

const (
	nodeName            = "bench"
	endpointsPerService = 10
	endpointPort        = 8080
	dualStackEvery      = 10 // Every tenth Service also has an IPv6 address.
)

// ipFamily holds the cluster's addresses in one IP family.
type ipFamily struct {
	name                 corev1.IPFamily
	nodeIP, clientIP     netip.Addr
	podCIDR, serviceCIDR netip.Prefix
}

var (
	ipv4 = &ipFamily{corev1.IPv4Protocol, netip.MustParseAddr("172.30.0.1"), netip.MustParseAddr("10.128.0.1"),
		netip.MustParsePrefix("10.128.0.0/9"), netip.MustParsePrefix("10.96.0.0/12")}
	ipv6 = &ipFamily{corev1.IPv6Protocol, netip.MustParseAddr("fd00:30::1"), netip.MustParseAddr("fd00:128::1"),
		netip.MustParsePrefix("fd00:128::/64"), netip.MustParsePrefix("fd00:96::/108")}
)

// serviceID identifies one IP family of a Service.
type serviceID struct {
	index  int
	family *ipFamily
}

func (s serviceID) clusterIP() netip.Addr { return nthAddress(s.family.serviceCIDR, s.index) }

func nthAddress(cidr netip.Prefix, n int) netip.Addr {
	b := cidr.Addr().As16()
	binary.BigEndian.PutUint32(b[12:], binary.BigEndian.Uint32(b[12:])+256+uint32(n))
	return netip.AddrFrom16(b).Unmap()
}

type object interface {
	runtime.Object
	metav1.Object
}

// resourceEvents holds the objects of one kind as encoded watch events: the initial events and the later changes.
type resourceEvents struct {
	emptyObject   object
	initialEvents map[string][]byte
	changeEvents  [][]byte
}

// api is a fake API server. It serves only watches with initial events, which informers use instead of lists.
type api struct {
	mu              sync.Mutex
	resources       map[string]*resourceEvents
	changed         chan struct{}
	podIPsByService map[serviceID][]netip.Addr
	services        map[*ipFamily][]serviceID
	podsCreated     int // pods so far
}

func encodeWatchEvent(typ string, o object) []byte {
	kinds, _, err := scheme.Scheme.ObjectKinds(o)
	if err != nil {
		panic(err)
	}
	o.GetObjectKind().SetGroupVersionKind(kinds[0])
	raw := runtime.EncodeOrDie(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), o)
	b, err := (&metav1.WatchEvent{Type: typ, Object: runtime.RawExtension{Raw: []byte(raw)}}).Marshal()
	if err != nil {
		panic(err)
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)
}

func newAPI(services int) *api {
	a := &api{resources: map[string]*resourceEvents{}, changed: make(chan struct{}),
		podIPsByService: map[serviceID][]netip.Addr{}, services: map[*ipFamily][]serviceID{}}
	for name, o := range map[string]object{"nodes": &corev1.Node{}, "services": &corev1.Service{},
		"endpointslices": &discoveryv1.EndpointSlice{}, "servicecidrs": &networkingv1.ServiceCIDR{}} {
		a.resources[name] = &resourceEvents{emptyObject: o, initialEvents: map[string][]byte{}}
	}
	a.putObject("nodes", &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName},
		Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
			{Type: corev1.NodeInternalIP, Address: ipv4.nodeIP.String()}, {Type: corev1.NodeInternalIP, Address: ipv6.nodeIP.String()}}}})
	a.putObject("servicecidrs", &networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"},
		Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{ipv4.serviceCIDR.String(), ipv6.serviceCIDR.String()}}})
	for i := range services {
		ids := []serviceID{{i, ipv4}}
		if i%dualStackEvery == 0 {
			ids = append(ids, serviceID{i, ipv6})
		}
		spec := corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: ids[0].clusterIP().String(),
			Ports: []corev1.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80}}}
		for _, id := range ids {
			spec.ClusterIPs, spec.IPFamilies = append(spec.ClusterIPs, id.clusterIP().String()), append(spec.IPFamilies, id.family.name)
			a.services[id.family] = append(a.services[id.family], id)
			a.addMissingEndpoints(id)
		}
		a.putObject("services", &corev1.Service{ObjectMeta: serviceMeta(i), Spec: spec})
	}
	return a
}

func serviceMeta(service int) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "bench", Name: fmt.Sprintf("svc-%05d", service)}
}

// putObject stores an object. Initial objects have resource version 1, and each change to a resource increments its version.
func (a *api) putObject(name string, o object) {
	r := a.resources[name]
	o.SetResourceVersion("1")
	if r.initialEvents[o.GetName()] != nil {
		o.SetResourceVersion(strconv.Itoa(len(r.changeEvents) + 2))
		r.changeEvents = append(r.changeEvents, encodeWatchEvent("MODIFIED", o))
	}
	r.initialEvents[o.GetName()] = encodeWatchEvent("ADDED", o)
}

// addMissingEndpoints gives a service the endpoints that it lacks.
func (a *api) addMissingEndpoints(service serviceID) {
	for ; len(a.podIPsByService[service]) < endpointsPerService; a.podsCreated++ {
		a.podIPsByService[service] = append(a.podIPsByService[service], nthAddress(service.family.podCIDR, a.podsCreated))
	}
	s := &discoveryv1.EndpointSlice{ObjectMeta: serviceMeta(service.index), AddressType: discoveryv1.AddressType(service.family.name),
		Ports: []discoveryv1.EndpointPort{{Name: ptr.To("http"), Protocol: ptr.To(corev1.ProtocolTCP), Port: ptr.To[int32](endpointPort)}}}
	s.Labels = map[string]string{discoveryv1.LabelServiceName: s.Name}
	s.Name += "-" + strings.ToLower(string(service.family.name))
	for i, pod := range a.podIPsByService[service] {
		s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{Addresses: []string{pod.String()}, NodeName: ptr.To(fmt.Sprint("node-", i)),
			Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true), Serving: ptr.To(true), Terminating: ptr.To(false)}})
	}
	a.putObject("endpointslices", s)
}

// replaceOldestEndpoints replaces the oldest endpoint of each Service. Watches receive the change after notify.
func (a *api) replaceOldestEndpoints(services ...serviceID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, i := range services {
		a.podIPsByService[i] = a.podIPsByService[i][1:]
		a.addMissingEndpoints(i)
	}
}

func (a *api) notifyWatchers() {
	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.changed)
	a.changed = make(chan struct{})
}

func (a *api) newestEndpoint(service serviceID) netip.Addr {
	return a.podIPsByService[service][endpointsPerService-1]
}

func (a *api) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r := a.resources[path.Base(req.URL.Path)]
	if r == nil || req.FormValue("watch") != "true" {
		http.NotFound(w, req)
		return
	}
	w.Header().Set("Content-Type", runtime.ContentTypeProtobuf+";stream=watch")
	var out []byte
	version, _ := strconv.Atoi(req.FormValue("resourceVersion"))
	if req.FormValue("sendInitialEvents") == "true" {
		a.mu.Lock()
		for _, e := range r.initialEvents {
			out = append(out, e...)
		}
		version = len(r.changeEvents) + 1
		r.emptyObject.SetResourceVersion(strconv.Itoa(version))
		r.emptyObject.SetAnnotations(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
		out = append(out, encodeWatchEvent("BOOKMARK", r.emptyObject)...)
		a.mu.Unlock()
	}
	for ; ; out = nil {
		a.mu.Lock()
		for ; version <= len(r.changeEvents); version++ {
			out = append(out, r.changeEvents[version-1]...)
		}
		changed := a.changed
		a.mu.Unlock()
		if _, err := w.Write(out); err != nil {
			return
		}
		w.(http.Flusher).Flush()
		select {
		case <-changed:
		case <-req.Context().Done():
			return
		}
	}
}
