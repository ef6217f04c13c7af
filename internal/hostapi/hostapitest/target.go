// Package hostapitest replaces hosts in tests.
package hostapitest

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Func is a hostapi.Target that answers with a function, which gets the decoded request. The caller receives the
// function's error unchanged.
type Func[Request, Response any] func(ctx context.Context, path string, request Request) (Response, error)

// Send implements hostapi.Target.
func (f Func[Request, Response]) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	request, err := hostapi.Route[Request, Response]{Spec: route}.Decode(r)
	if err != nil {
		return nil, err
	}
	response, err := f(r.Context(), route.Path, request)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(response)
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body))}, err
}
