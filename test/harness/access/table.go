package access

import (
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Listeners has every socket that the daemons open with the default configuration.
var Listeners = []Listener{
	{Socket: "tcp *:6443", Protocol: HTTPS, Table: hostapi.PeerAPI, Routes: apiRoutes},
	{Socket: "tcp *:2379", Protocol: MutualTLS, Routes: etcdRoutes},
	{Socket: "tcp *:2380", Protocol: MutualTLS, Routes: wholeListener(Refused)},
	{Socket: "unix /run/controld/admin.sock", Protocol: UnixSocket, Table: hostapi.AdminSocket},
	{Socket: "unix /run/controld/etcd.sock", Protocol: UnixSocket, Routes: etcdRoutes},

	{Socket: "tcp *:10250", Protocol: HTTPS, Table: hostapi.KubeletAPI, Routes: nodeRoutes},
	{Socket: "tcp *:10256", Protocol: HTTP, Routes: map[string][]Route{"dataplane": rows(all(200), "/healthz", "/livez")}},
	{Socket: "tcp 127.0.0.1:10248", Protocol: HTTP, Routes: map[string][]Route{"nodeagent": rows(all(200), "GET /healthz")}},
	{Socket: "tcp 127.0.0.1:10249", Protocol: HTTP, Routes: map[string][]Route{"noded": rows(all(200), "/healthz", "/proxyMode")}},
	{Socket: "tcp 10.96.0.10:53", Protocol: DNS, Routes: wholeListener(200)},
	{Socket: "udp 10.96.0.10:53", Protocol: DNS, Routes: wholeListener(200)},
	{Socket: "udp *:8472", Protocol: Packets, Optional: true}, // VXLAN
	{Socket: "raw HOST:1", Protocol: Packets, Optional: true}, // ICMP liveness probes
	{Socket: "unix /run/noded/status.sock", Protocol: UnixSocket, Table: hostapi.NodeSocket},
	{Socket: "unix /run/noded-standby/standby.sock", Protocol: UnixSocket, Routes: wholeListener(Refused)},
	{Socket: "unix /var/lib/kubelet/plugins/disks.tripod.dev/csi.sock", Protocol: UnixSocket, Routes: wholeListener(Refused)},
	{Socket: "unix /var/lib/kubelet/device-plugins/kubelet.sock", Protocol: UnixSocket, Routes: wholeListener(Refused)},
	{Socket: "unix /var/lib/kubelet/pod-resources/kubelet.sock", Protocol: UnixSocket, Routes: wholeListener(Refused)},

	// The fencing agent runs only while fencing is enabled.
	{Socket: "tcp *:10261", Protocol: HTTPS, Table: hostapi.WitnessPort},
	{Socket: "unix /run/noded-fencing/agent.sock", Protocol: UnixSocket, Table: hostapi.FencingSocket},
}

// The columns are anonymous, pod, namespace admin, node, node token, peer token, image pusher and cluster-admin. A peer
// token authenticates on the join route only. A status such as 400 or 404 shows that the request reached the handler.
func all(s int) Statuses           { return Statuses{s, s, s, s, s, s, s, s} }
func authenticated(s int) Statuses { return Statuses{401, s, s, s, s, 401, s, s} }
func admin(s int) Statuses         { return Statuses{401, 403, 403, 403, 403, 401, 403, s} }
func node(s int) Statuses          { return Statuses{401, 403, 403, s, 403, 401, 403, 403} }
func nodeAndAdmin(s int) Statuses  { return Statuses{401, 403, 403, s, 403, 401, 403, s} }
func pullers(s int) Statuses       { return Statuses{401, 403, 403, s, 403, 401, s, s} }
func pushers(s int) Statuses       { return Statuses{401, 403, 403, 403, 403, 401, s, s} }

// witness describes a listener that requires a client certificate.
func witness(s int) Statuses {
	return Statuses{Refused, Refused, Refused, s, Refused, Refused, Refused, 403}
}

func rows(want Statuses, patterns ...string) (routes []Route) {
	for _, pattern := range patterns {
		routes = append(routes, Route{Pattern: pattern, Want: want})
	}
	return routes
}

func wholeListener(status int) map[string][]Route {
	return map[string][]Route{Undeclared: rows(all(status), "any")}
}

var unknownDigest = "sha256:" + strings.Repeat("0", 64)

var apiRoutes = map[string][]Route{
	"controlplane": {
		{"/tripod/v1/join", Statuses{401, 403, 403, 403, 403, 200, 403, 403}, "POST /tripod/v1/join"},
		{"/tripod/v1/discovery", all(401), "POST /tripod/v1/discovery"}, // needs an HMAC in the body
		{"/tripod/v1/apt/", all(401), ""},                               // needs the apt password
		{"/tripod/v1/setup", Statuses{401, 403, 403, 403, 200, 401, 403, 200}, ""},
		{"/api", authenticated(200), ""},
		{"/tripod/v1/authorities", authenticated(200), ""},
		{"/tripod/v1/supply/", authenticated(403), ""},
		{"GET /tripod/v1/console", Statuses{401, 200, 200, 403, 200, 401, 200, 200}, "/tripod/v1/console?view=overview"},
		{"GET /tripod/v1/inspect/why", admin(200), "/tripod/v1/inspect/why?kind=pod&namespace=shop&name=web"},
		{"GET /tripod/v1/namespaced-why", Statuses{401, 403, 200, 403, 403, 401, 403, 200}, "/tripod/v1/namespaced-why?kind=pod&namespace=shop&name=web"},
		{"GET /tripod/v1/namespaced-why", admin(404), "/tripod/v1/namespaced-why?kind=pod&namespace=kube-system&name=missing"},
		{"/tripod/v1/why", admin(200), "/tripod/v1/why?kind=pod&namespace=shop&name=web"},
		{"GET /tripod/v1/recent-pod-logs", Statuses{401, 403, 428, 403, 403, 401, 403, 428}, "/tripod/v1/recent-pod-logs?namespace=shop"},
		{"GET /tripod/v1/pod-logs", Statuses{401, 403, 200, 403, 403, 401, 403, 200}, "/tripod/v1/pod-logs?namespace=shop"},
		{"/v2/", pullers(404), "/v2/x/manifests/1"},
		{"/v2/", pullers(404), "/v2/x/tags/list"},
		{"/v2/", pullers(404), "/v2/x/blobs/" + unknownDigest},
		{"/v2/", pullers(200), "/v2/x/referrers/" + unknownDigest},
		{"/v2/", pushers(202), "POST /v2/x/blobs/uploads/"},
		{"/v2/", pushers(404), "PATCH /v2/x/blobs/uploads/x"},
		{"/v2/", pushers(400), "PUT /v2/x/manifests/" + unknownDigest},
		{"/v2/", pushers(405), "DELETE /v2/x/manifests/1"},
	},
	"supply": rows(pullers(200), "/v2/", "/v2/_catalog"),
	"apiserver": slices.Concat(
		rows(Statuses{200, 200, 200, 200, 200, 401, 200, 200}, "/healthz", "/livez", "/readyz"),
		rows(authenticated(200), "/api", "/apis", "/apis/", "/openapi/v2", "/openapi/v3"),
		[]Route{
			{"/api/v1/", Statuses{401, 403, 200, 403, 403, 401, 403, 200}, "/api/v1/namespaces/shop/secrets"},
			{"/api/v1/namespaces/", Statuses{401, 403, 200, 403, 403, 401, 403, 200}, "/api/v1/namespaces/shop/secrets"},
			{"/api/v1/nodes", nodeAndAdmin(200), ""},
			{"/api/v1/pods", admin(200), ""},
			{"/apis/metrics.k8s.io/", authenticated(200), "/apis/metrics.k8s.io/v1beta1"},
		},
	),
	Undeclared: slices.Concat(
		[]Route{{"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/other", admin(404), ""}},
		rows(authenticated(200), "/version"),
		rows(admin(200), "/api/v1/namespaces/kube-system/secrets", "/metrics"),
		rows(admin(404), "/debug/pprof/", "/debug/flags/v", "/logs/", "/v1/status", "POST /v1/token"),
	),
}

var etcdRoutes = map[string][]Route{"etcdapi": rows(all(Refused),
	"/", "/v3/", "GET /debug/vars", "GET /health", "GET /livez", "GET /livez/*", "GET /metrics", "GET /readyz", "GET /readyz/*", "GET /version",
)}

var nodeRoutes = map[string][]Route{
	"nodeagent": slices.Concat(
		rows(admin(200), "GET /configz", "GET /healthz", "GET /healthz/", "GET /logs/", "GET /pods", "GET /pods/", "GET /runningpods/", "GET /statusz",
			"GET /metrics", "GET /metrics/cadvisor", "GET /metrics/probes", "GET /metrics/resource", "GET /metrics/slis", "GET /stats/summary"),
		rows(admin(404), "GET /containerLogs/{namespace}/{pod}/{container}", "POST /checkpoint/{namespace}/{pod}/{container}",
			"POST /run/{namespace}/{pod}/{container}", "POST /run/{namespace}/{pod}/{uid}/{container}"),
		streamRows(admin(400), "/exec", "/{container}"),
		streamRows(admin(400), "/attach", "/{container}"),
		streamRows(admin(404), "/portForward", ""),
	),
	"noded": {
		{"GET /supply/", nodeAndAdmin(404), ""},
		{"/disks/", admin(404), ""},
	},
	"disks": {
		{"GET /disks/pools", admin(200), ""},
		{"GET /disks/volumes", admin(200), ""},
		{"GET /disks/trash", admin(200), ""},
		{"POST /disks/trash/{action}", admin(400), ""},
		{"POST /disks/{method}", admin(501), ""},
	},
}

// streamRows returns the four routes of a kind of stream: with GET and POST, each with and without the pod's UID.
func streamRows(want Statuses, prefix, suffix string) (routes []Route) {
	for _, method := range []string{"GET ", "POST "} {
		for _, pod := range []string{"/{namespace}/{pod}", "/{namespace}/{pod}/{uid}"} {
			routes = append(routes, Route{method + prefix + pod + "*", want, method + prefix + pod + suffix})
		}
	}
	return routes
}
