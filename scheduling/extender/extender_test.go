package extender

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	configv1 "k8s.io/kube-scheduler/config/v1"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

func TestAsk_RefusesAnAnswerPastALimit(t *testing.T) {
	for name, answer := range map[string]string{
		"size":   `{"Error": "` + strings.Repeat("x", 17<<20) + `"}`,
		"values": `{"NodeNames": [` + strings.Repeat(`"",`, 600_000) + `""]}`,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) }))
		t.Cleanup(server.Close)
		x, err := newExtender(configv1.Extender{URLPrefix: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		x.client.Timeout = 0 // The machine may be busy.
		err = x.ask(t.Context(), "filter", extenderv1.ExtenderArgs{}, &extenderv1.ExtenderFilterResult{})
		if !errors.Is(err, inputlimit.ErrExceeded) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
