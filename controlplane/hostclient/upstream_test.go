package hostclient

import (
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// verbosePeer answers with a page of 257 MiB.
type verbosePeer struct{}

func (p verbosePeer) Send(hostapi.Spec, *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(io.LimitReader(p, 257<<20))}, nil
}

func (verbosePeer) Read(p []byte) (int, error) { return len(p), nil }

func TestGetText_RefusesAPagePastTheLimit(t *testing.T) {
	if _, err := GetText(t.Context(), verbosePeer{}, "/metrics"); !errors.Is(err, inputlimit.ErrExceeded) {
		t.Errorf("got %v, want a refusal", err)
	}
}
