package customwrites

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/applyjson"
)

// applyBody is the body of a server-side apply that is plain JSON.
//
// Upstream's handler would parse it twice as YAML. It gets a stub instead, which has only the type of the object. The
// field manager checks that type and calls the type converter, which fills the stub with the content.
type applyBody struct {
	text    []byte
	content map[string]any
}

// replaceApplyBody returns a copy of the request with a stub as its body. It returns no applyBody, and the request with
// its own body, if upstream has to parse or refuse that.
func (r *route) replaceApplyBody(req *http.Request) (*http.Request, *applyBody) {
	limit := r.scope.MaxRequestBodyBytes
	if req.Header.Get("Content-Type") != string(types.ApplyYAMLPatchType) || req.ContentLength <= 0 || req.ContentLength > limit {
		return req, nil
	}
	text, err := io.ReadAll(io.LimitReader(req.Body, limit+1))
	if err != nil || int64(len(text)) != req.ContentLength {
		return withBody(req, io.MultiReader(bytes.NewReader(text), req.Body)), nil
	}
	content, ok := applyjson.Decode(text)
	metadata, _ := content["metadata"].(map[string]any)
	if !ok || !hasKind(content, r.scope.Kind) || metadata["managedFields"] != nil {
		return withBody(req, bytes.NewReader(text)), nil
	}
	stub := fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,%q:1}`, r.scope.Kind.GroupVersion(), r.scope.Kind.Kind, placeholderPrefix)
	if len(stub) > len(text) {
		return withBody(req, bytes.NewReader(text)), nil
	}
	stub = append(stub, bytes.Repeat([]byte(" "), len(text)-len(stub))...) // The handler has a metric of body sizes.
	return withBody(req, bytes.NewReader(stub)), &applyBody{text: text, content: content}
}

func withBody(req *http.Request, body io.Reader) *http.Request {
	replaced := req.WithContext(req.Context())
	replaced.Body = struct {
		io.Reader
		io.Closer
	}{body, req.Body}
	return replaced
}

// fill gives the stub the content of the body, and leaves any other object alone. b may be nil.
func (b *applyBody) fill(object *unstructured.Unstructured) {
	if _, isStub := object.Object[placeholderPrefix]; isStub && b != nil {
		object.Object = b.content
	}
}
