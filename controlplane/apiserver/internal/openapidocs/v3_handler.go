package openapidocs

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/munnerz/goautoneg"
	"k8s.io/kube-openapi/pkg/handler3"
)

const (
	jsonType           = "application/json"
	protobufType       = "application/com.github.proto-openapi.spec.v3.v1.0+protobuf"
	legacyProtobufType = "application/com.github.proto-openapi.spec.v3@v1.0+protobuf"
)

// v3Handler serves the OpenAPI v3 document of one group version.
type v3Handler struct {
	hash           string
	url            string // includes the hash, so clients may cache its content forever
	json, protobuf func() (*document, error)
}

func newV3Handler(urlPath string, d *document) *v3Handler {
	return newLazyV3Handler(urlPath, strings.Trim(d.etag, `"`), func() (*document, error) { return d, nil })
}

// newLazyV3Handler calls load for each request, so load must keep its result.
func newLazyV3Handler(urlPath, hash string, load func() (*document, error)) *v3Handler {
	return &v3Handler{
		hash: hash, url: urlPath + "?hash=" + hash, json: load,
		protobuf: sync.OnceValues(func() (*document, error) {
			d, err := load()
			if err != nil {
				return nil, err
			}
			return toProtobuf(d)
		}),
	}
}

func toProtobuf(d *document) (*document, error) {
	content, err := io.ReadAll(d.open())
	if err != nil {
		return nil, err
	}
	if content, err = handler3.ToV3ProtoBinary(content); err != nil {
		return nil, err
	}
	return newDocument(protobufType, d.etag, content)
}

func (h *v3Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Add("Vary", "Accept")
	load := h.protobuf
	switch goautoneg.Negotiate(cmp.Or(r.Header.Get("Accept"), jsonType), []string{jsonType, protobufType, legacyProtobufType}) {
	case "":
		w.WriteHeader(http.StatusNotAcceptable)
		return
	case jsonType:
		load = h.json
	}
	switch r.URL.Query().Get("hash") {
	case "":
		serve(w, r, load, nil)
	case h.hash:
		expires := time.Now().UTC().AddDate(1, 0, 0).Format(time.RFC1123)
		serve(w, r, load, http.Header{"Cache-Control": {"public, immutable"}, "Expires": {expires}})
	default:
		http.Redirect(w, r, h.url, http.StatusMovedPermanently)
	}
}
