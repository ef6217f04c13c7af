package apiserver

import (
	"net/http"

	"k8s.io/apiserver/pkg/authentication/authenticator"
)

// A request runs in goroutines of its own, whose stacks are doubled several times on its way down the filters. Each time all
// frames are copied and adjusted, which was a tenth of a write. Grown at once while it has few frames, a stack is cheap.
// Watches are left alone: they keep their stacks.

//go:noinline
func growStack(i int) byte {
	var room [20 << 10]byte
	room[i] = 1
	return room[len(room)-1-i]
}

// grown authenticates with a grown stack: that is the first thing of ours in the goroutine that upstream's time-out starts.
func grown(a authenticator.Request) authenticator.Request {
	return authenticator.RequestFunc(func(r *http.Request) (*authenticator.Response, bool, error) {
		if r.Method != http.MethodGet {
			growStack(0)
		}
		return a.AuthenticateRequest(r)
	})
}
