package apiserver

import (
	"net/http"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/endpoints/request"
)

// A request runs in new goroutines, whose stacks double several times on the way through the filters. Each doubling
// copies and adjusts all frames, which costs a tenth of a write request. Growing the stack once, while it has few
// frames, is cheap. Watches that stay in the handler chain are excluded, because they would keep the large stack.

//go:noinline
func growStack(i int) byte {
	var frame [20 << 10]byte
	frame[i] = 1
	return frame[len(frame)-1-i]
}

// withGrownStack grows the stack before authentication, which is our first hook in the goroutine that upstream's
// timeout filter starts.
func withGrownStack(a authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		if r.Method != http.MethodGet || readsOneObject(r) || mayDetach(r) {
			growStack(0)
		}
		return a.AuthenticateRequest(r)
	})
}

func readsOneObject(r *http.Request) bool {
	info, ok := request.RequestInfoFrom(r.Context())
	return ok && info.IsResourceRequest && info.Verb == "get" && info.Subresource == ""
}
