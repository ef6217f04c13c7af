package diskprovisioner

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// Errors from a node's driver must be distinguishable from errors of the API server's proxy.
func TestProxy_SeparatesDriverAndTransportErrors(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		answer := func(s string) {
			if _, err := io.WriteString(w, s); err != nil {
				t.Errorf("answer %s: %v", r.URL, err)
			}
		}
		w.Header().Set("Content-Type", "application/json")
		switch r.Method + " " + r.URL.Path {
		case "GET /api/v1/nodes/a/proxy/disks/pools":
			answer(`{"pools":[{"name":"default","method":"image","free":5}]}`)
		case "GET /api/v1/nodes/a/proxy/disks/volumes":
			answer(`{"volumes":[{"handle":"default/pvc-1","size":7,"owner":{"cluster":"here"},"blank":true,"newer":1}]}`)
		case "POST /api/v1/nodes/a/proxy/disks/CreateVolume":
			if !strings.Contains(string(body), `"pvc-1"`) {
				t.Errorf("got request %s, want one for pvc-1", body)
			}
			answer(`{"volume":{"volumeId":"default/pvc-1","capacityBytes":"7","newer":1}}`)
		case "POST /api/v1/nodes/full/proxy/disks/CreateVolume":
			w.WriteHeader(http.StatusInsufficientStorage)
			answer(`{"code":"ResourceExhausted","message":"pool default has 3 GiB left"}`)
		case "POST /api/v1/nodes/away/proxy/disks/CreateVolume":
			w.WriteHeader(http.StatusServiceUnavailable)
			answer(`{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"ServiceUnavailable","message":"error trying to reach service: connection refused","code":503}`)
		default:
			http.NotFound(w, r)
		}
	}))
	defer srv.Close()
	client, err := kubernetes.NewForConfig(&rest.Config{Host: srv.URL})
	if err != nil {
		t.Fatal(err)
	}
	nodes := Proxy(client.CoreV1().RESTClient())

	if pools, err := nodes.Pools(t.Context(), "a"); err != nil || len(pools) != 1 || pools[0].Free != 5 {
		t.Errorf("got pools %+v, %v; want one with 5 bytes free", pools, err)
	}
	if volumes, err := nodes.Volumes(t.Context(), "a"); err != nil || len(volumes) != 1 || volumes[0].Handle != "default/pvc-1" || volumes[0].Owner.Cluster != "here" || !volumes[0].Blank {
		t.Errorf("got volumes %+v, %v; want the blank volume default/pvc-1", volumes, err)
	}
	if _, err := nodes.Volumes(t.Context(), "old"); status.Code(err) != codes.Unimplemented {
		t.Errorf("volumes of an old node: got %v, want Unimplemented", err)
	}
	answer := &csi.CreateVolumeResponse{}
	request := &csi.CreateVolumeRequest{Name: "pvc-1"}
	if err := nodes.Call(t.Context(), "a", "CreateVolume", request, answer); err != nil || answer.Volume.VolumeId != "default/pvc-1" || answer.Volume.CapacityBytes != 7 {
		t.Errorf("got %+v, %v; want default/pvc-1 with 7 bytes", answer, err)
	}
	for node, want := range map[string]struct {
		code    codes.Code
		refused bool
		text    string
	}{
		"full": {codes.ResourceExhausted, true, "pool default has 3 GiB left"},
		"away": {codes.Unknown, false, "connection refused"},
		"old":  {codes.Unimplemented, true, "does not run noded"},
	} {
		err := nodes.Call(t.Context(), node, "CreateVolume", request, answer)
		if status.Code(err) != want.code || isDriverRefusal(err) != want.refused || !strings.Contains(errorMessage(err), want.text) {
			t.Errorf("node %s: got %v (%s), want %+v", node, err, status.Code(err), want)
		}
	}
}
