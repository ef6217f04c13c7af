package benchservices

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"strconv"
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
	nodeIP              = "172.30.0.1"
	clientIP            = "10.128.0.1"
	podCIDR             = "10.128.0.0/9"
	serviceCIDR         = "10.96.0.0/12"
	endpointsPerService = 10
	endpointPort        = 8080
)

func nthAddress(cidr string, n int) netip.Addr {
	first := binary.BigEndian.Uint32(netip.MustParsePrefix(cidr).Addr().AsSlice())
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, first+256+uint32(n))))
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
	podIPsByService [][]netip.Addr // by service
	podsCreated     int            // pods so far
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
	a := &api{resources: map[string]*resourceEvents{}, changed: make(chan struct{}), podIPsByService: make([][]netip.Addr, services)}
	for name, o := range map[string]object{"nodes": &corev1.Node{}, "services": &corev1.Service{},
		"endpointslices": &discoveryv1.EndpointSlice{}, "servicecidrs": &networkingv1.ServiceCIDR{}} {
		a.resources[name] = &resourceEvents{emptyObject: o, initialEvents: map[string][]byte{}}
	}
	a.putObject("nodes", &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName},
		Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: nodeIP}}}})
	a.putObject("servicecidrs", &networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"}, Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{serviceCIDR}}})
	for i := range services {
		ip := nthAddress(serviceCIDR, i).String()
		a.putObject("services", &corev1.Service{ObjectMeta: serviceMeta(i), Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeClusterIP, ClusterIP: ip, ClusterIPs: []string{ip},
			IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}, Ports: []corev1.ServicePort{{Name: "http", Protocol: corev1.ProtocolTCP, Port: 80}}}})
		a.addMissingEndpoints(i)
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
func (a *api) addMissingEndpoints(service int) {
	for ; len(a.podIPsByService[service]) < endpointsPerService; a.podsCreated++ {
		a.podIPsByService[service] = append(a.podIPsByService[service], nthAddress(podCIDR, a.podsCreated))
	}
	s := &discoveryv1.EndpointSlice{ObjectMeta: serviceMeta(service), AddressType: discoveryv1.AddressTypeIPv4,
		Ports: []discoveryv1.EndpointPort{{Name: ptr.To("http"), Protocol: ptr.To(corev1.ProtocolTCP), Port: ptr.To[int32](endpointPort)}}}
	s.Labels = map[string]string{discoveryv1.LabelServiceName: s.Name}
	for i, pod := range a.podIPsByService[service] {
		s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{Addresses: []string{pod.String()}, NodeName: ptr.To(fmt.Sprint("node-", i)),
			Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true), Serving: ptr.To(true), Terminating: ptr.To(false)}})
	}
	a.putObject("endpointslices", s)
}

// replaceOldestEndpoints replaces the oldest endpoint of each Service. Watches receive the change after notify.
func (a *api) replaceOldestEndpoints(services ...int) {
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

func (a *api) newestEndpoint(service int) netip.Addr {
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
