// Package applyjson keeps the body of a server-side apply from being parsed as YAML.
//
// Clients send JSON, which upstream's handler parses twice as YAML. It gets a stub instead, which has only the kind of the
// object. The field manager checks that kind and calls its type converter, which must fill the stub with the content.
package applyjson

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/jsonobject"
)

// stubKey marks a stub. It is random, so that no object of a client has it.
var stubKey = rand.Text()

// Body is a request body that a stub has replaced.
type Body struct {
	Text    []byte
	Content map[string]any
}

// Replace gives req a stub in the place of its whole body, which is text. It returns nil and leaves req alone if upstream
// has to parse or refuse the body. The handler records the stub in the audit event, so the caller must prevent or correct that.
func Replace(req *http.Request, text []byte, kind schema.GroupVersionKind) *Body {
	apiVersion := kind.GroupVersion().String()
	stub := fmt.Appendf(nil, "{\"apiVersion\":%q,\"kind\":%q,%q:0}\n---\n", apiVersion, kind.Kind, stubKey)
	if len(text) < len(stub) {
		return nil
	}
	content, err := jsonobject.ParseAsYAML(text)
	if err != nil || content["apiVersion"] != apiVersion || content["kind"] != kind.Kind {
		return nil
	}
	metadata, _ := content["metadata"].(map[string]any)
	if _, hasEntries := metadata["managedFields"]; hasEntries {
		return nil
	}
	// The padding keeps the metric of body sizes right. It is a second YAML document, which the handler does not read.
	req.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(stub), io.LimitReader(spaces{}, int64(len(text)-len(stub)))), req.Body}
	return &Body{Text: text, Content: content}
}

// Fill gives the stub the content of the body, and leaves any other object alone. b may be nil. It changes the stub itself,
// because later steps of the field manager read the same object.
func (b *Body) Fill(object *unstructured.Unstructured) {
	if _, isStub := object.Object[stubKey]; isStub && b != nil {
		object.Object = b.Content
	}
}

type spaces struct{}

func (spaces) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = ' '
	}
	return len(p), nil
}
