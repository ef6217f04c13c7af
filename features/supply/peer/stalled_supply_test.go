package peer

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/supply"
)

// fixedBlobStoreStatus answers every request with itself.
type fixedBlobStoreStatus supply.BlobStoreStatus

func (s fixedBlobStoreStatus) RoundTrip(*http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	err := json.NewEncoder(response).Encode(s)
	return response.Result(), err
}

func TestSupplyStallDetector_ReportsOnlyAPeerWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var detector supplyStallDetector
		lacks := []string{"example.com/web:1"}
		for _, step := range []struct {
			name   string
			after  time.Duration
			status fixedBlobStoreStatus
			want   bool
		}{
			{"after a join", 0, fixedBlobStoreStatus{Lacks: lacks}, false},
			{"while it copies", time.Hour, fixedBlobStoreStatus{Lacks: lacks, Used: 1}, false},
			{"during a large blob", supplyStallTime - time.Second, fixedBlobStoreStatus{Lacks: lacks, Used: 1}, false},
			{"without progress", time.Second, fixedBlobStoreStatus{Lacks: lacks, Used: 1}, true},
			{"when it is complete", time.Hour, fixedBlobStoreStatus{Used: 1}, false},
			{"after an addition", time.Hour, fixedBlobStoreStatus{Lacks: lacks, Used: 1}, false},
		} {
			time.Sleep(step.after)
			step.status.Name = "second"
			other := supply.Peer{Name: "second", Client: supply.Client{HTTP: &http.Client{Transport: step.status}, URL: "https://second.test"}}
			got := detector.warnings(t.Context(), []supply.Peer{other}, []peer.PeerStatus{{Name: "second", Reachable: true}})
			if reported := len(got) == 1 && got[0].Code == health.SupplyIncomplete && got[0].Host == "second"; reported != step.want {
				t.Errorf("%s: got %v, want a warning about the peer: %t", step.name, got, step.want)
			}
		}
	})
}
