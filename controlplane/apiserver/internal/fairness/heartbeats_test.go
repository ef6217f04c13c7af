package fairness

import (
	"net/http"
	"testing"

	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
)

func TestObserveHeartbeats_OnlyForTheAuthenticatedNode(t *testing.T) {
	const leases = " /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"
	parser := request.RequestInfoFactory{APIPrefixes: sets.NewString("api", "apis"), GrouplessAPIPrefixes: sets.NewString("api")}
	for _, tc := range []struct{ request, group, agent, want string }{
		{"PUT" + leases + "a", user.NodesGroup, "", "a"},
		{"GET" + leases + "a", user.NodesGroup, "", "a"},
		{"POST /api/v1/nodes", user.NodesGroup, "", "a"},
		{"PUT" + leases + "b", user.NodesGroup, "", "a"},
		{"PUT" + leases + "a", "users", "", ""},
		{"PUT" + leases + "a", "", "", ""}, // not authenticated
		{"GET" + leases + "a", user.NodesGroup, "noded-join", ""},
		{"POST /tripod/v1/fencing/lease", user.NodesGroup, "", ""},
	} {
		r := requestFrom(user.NodesGroup, tc.request)
		r.Header.Set("User-Agent", tc.agent)
		info, err := parser.NewRequestInfo(r)
		if err != nil {
			t.Fatal(err)
		}
		next := authenticator.RequestFunc(func(*http.Request) (*authenticator.Response, bool, error) {
			if tc.group == "" {
				return nil, false, nil
			}
			return &authenticator.Response{User: &user.DefaultInfo{Name: "system:node:a", Groups: []string{tc.group}}}, true, nil
		})
		var got string
		_, _, err = ObserveHeartbeats(next, func(node string) { got = node }).AuthenticateRequest(r.WithContext(request.WithRequestInfo(r.Context(), info)))
		if err != nil || got != tc.want {
			t.Errorf("%+v: got a heartbeat of %q and the error %v", tc, got, err)
		}
	}
}
