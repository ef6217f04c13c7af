package apiserver

import (
	"net/http"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/watchgzip"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/internal/kube/relist"
)

// withCheaperWatches lowers the cost of the watches of informers, and of those that every node has.
func withCheaperWatches(next http.Handler) http.Handler {
	unbatched, batched := watchgzip.Middleware(next), watchgzip.Middleware(objects.BatchFlushes(next))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info, ok := request.RequestInfoFrom(r.Context())
		if !ok || info.Verb != "watch" {
			next.ServeHTTP(w, r)
			return
		}
		// Upstream compresses an informer's watch, and resets the compressor at each flush. That is repeated for every
		// node, and costs several times as much as sending the event, which is encoded only once.
		if u, ok := request.UserFrom(r.Context()); ok && slices.Contains(u.GetGroups(), user.NodesGroup) {
			r.Header.Del("Accept-Encoding")
			r = relist.Accept(r)
		}
		if info.APIGroup == "" && info.Resource == "services" {
			batched.ServeHTTP(w, r)
		} else {
			unbatched.ServeHTTP(w, r)
		}
	})
}
