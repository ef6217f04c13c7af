package splice

import (
	"context"
	"net/http"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	auditapi "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/endpoints/responsewriter"
)

// Format is how items are to be encoded.
type Format struct {
	MediaType  string
	Version    schema.GroupVersion
	APIVersion string // Version as text
	Name       string // of all that together
}

// Items are those of a list. An item is the same each time that it is asked for.
type Items interface {
	Len() int
	// Size is the length of what Append appends.
	Size(i int, as *Format) (int, error)
	Append(b []byte, i int, as *Format) ([]byte, error)
}

type offerKey struct{}

// Take says whether the answer to the request of ctx will have these items, so that the caller gives a list without any.
func Take(ctx context.Context, of schema.GroupResource, items Items) bool {
	w, ok := ctx.Value(offerKey{}).(*writer)
	if !ok || w.items != nil || w.info.APIGroup != of.Group || w.info.Resource != of.Resource {
		return false
	}
	w.items = items
	return true
}

// Offer stands between authorization and the API's handlers.
func Offer(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		info, ok := request.RequestInfoFrom(r.Context())
		if !ok || !info.IsResourceRequest || info.Verb != "list" || info.Subresource != "" || !plain(r) {
			next.ServeHTTP(w, r)
			return
		}
		s := &writer{ResponseWriter: w, request: r, info: info}
		next.ServeHTTP(responsewriter.WrapForHTTP1Or2(s), r.WithContext(context.WithValue(r.Context(), offerKey{}, s)))
		if s.holds {
			s.abort(errNoList)
		}
	})
}

// plain says whether the answer has the items as they are, whichever of the media types that r accepts is chosen.
func plain(r *http.Request) bool {
	if a := audit.AuditContextFrom(r.Context()); a.Enabled() && a.GetEventLevel().GreaterOrEqual(auditapi.LevelRequestResponse) {
		return false
	}
	// Upstream indents for these.
	agent := r.UserAgent()
	if r.URL.Query().Has("pretty") || strings.HasPrefix(agent, "curl") || strings.HasPrefix(agent, "Wget") || strings.HasPrefix(agent, "Mozilla/5.0") {
		return false
	}
	for clause := range strings.SplitSeq(r.Header.Get("Accept"), ",") {
		mediaType, parameters, _ := strings.Cut(strings.TrimSpace(clause), ";")
		if parameters = strings.TrimSpace(parameters); parameters != "" && (!strings.HasPrefix(parameters, "q=") || strings.Contains(parameters, ";")) {
			return false
		}
		switch mediaType {
		case "", "*/*", runtime.ContentTypeJSON, runtime.ContentTypeProtobuf, runtime.ContentTypeCBOR:
		default:
			return false
		}
	}
	return true
}
