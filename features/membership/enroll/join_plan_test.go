package enroll

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

func TestJoin_ChecksTheSettingsForTheClustersVersion(t *testing.T) {
	const emulated = kubeversion.Built - 1
	token, host := cluster(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(membershipapi.JoinResponse{Cluster: peer.DefaultCluster(), KubernetesMinor: emulated})
	})
	o := JoinOptions{Config: peer.Config{StateDir: t.TempDir()}, Line: token.Word() + "@" + host}
	o.CheckSettings = func(_ peer.Config, minor kubeversion.Minor) error {
		if minor == emulated {
			return errors.New("a gate lacks its dependency")
		}
		return nil
	}
	_, report := o.plan(t.Context(), peer.Identity{ID: "1", Name: "b", Address: hostAddress})
	if got := fmt.Sprint(report.Err()); !strings.Contains(got, "a gate lacks its dependency") {
		t.Errorf("got %s, want the settings refused for %s", got, emulated)
	}
}

func TestJoin_RepeatOnAPeerThatDoesNotStartAdvisesAReset(t *testing.T) {
	enterIsolatedNamespaces(t)
	id := peer.Identity{ID: "1", Name: "b", Address: hostAddress}
	_, err := ensureServing(t.Context(), peer.Config{StateDir: t.TempDir()}, id, &service{conn: stoppedSystemdUnit{}}, io.Discard)
	if !strings.Contains(fmt.Sprint(err), "controld join --reset") {
		t.Errorf("got %v, want the advice for a removed peer", err)
	}
}

func TestJoin_RefusesAClusterBelowTheFloor(t *testing.T) {
	token, host := cluster(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(membershipapi.JoinResponse{Cluster: peer.DefaultCluster()})
	})
	o := JoinOptions{Config: peer.Config{StateDir: t.TempDir()}, Line: token.Word() + "@" + host}
	_, report := o.plan(t.Context(), peer.Identity{ID: "1", Name: "b", Address: hostAddress})
	if got := fmt.Sprint(report.Err()); !strings.Contains(got, "upgrade to 0.2.0 first") {
		t.Errorf("got %s, want a refusal with the next step", got)
	}
}

// 0.2.0 omits KubernetesMinor as the releases before it do, but checks the version that a host declares.
func TestJoin_AcceptsAPeerOfTheFloor(t *testing.T) {
	token, host := cluster(t, 0, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(peer.JoinDryRunHeader) != "true" {
			t.Error("got a request that uses up the token, want only dry runs")
		}
		declared, err := kubeversion.Parse(r.Header.Get(peer.JoinKubernetesHeader))
		if err := errors.Join(err, kubeversion.CheckPeer(declared, kubeversion.Built)); err != nil {
			peer.WriteRefusal(w, http.StatusConflict, err)
			return
		}
		_ = json.NewEncoder(w).Encode(membershipapi.JoinResponse{Cluster: peer.DefaultCluster()})
	})
	enterIsolatedNamespaces(t)
	o := JoinOptions{Config: peer.Config{StateDir: t.TempDir()}, Line: token.Word() + "@" + host}
	_, report := o.plan(t.Context(), peer.Identity{ID: "1", Name: "b", Address: hostAddress})
	if err := report.Err(); err != nil {
		t.Errorf("got %v, want the join accepted", err)
	}
}

func TestJoin_RefusesAHostWithTooLittleMemory(t *testing.T) {
	token, host := cluster(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(membershipapi.JoinResponse{
			Cluster: peer.DefaultCluster(), KubernetesMinor: kubeversion.Built, RequiredMemory: 1 << 60,
		})
	})
	o := JoinOptions{Config: peer.Config{StateDir: t.TempDir()}, Line: token.Word() + "@" + host}
	_, report := o.plan(t.Context(), peer.Identity{ID: "1", Name: "b", Address: hostAddress})
	if got := fmt.Sprint(report.Err()); !strings.Contains(got, "as much memory as the other peers") {
		t.Errorf("got %s, want a refusal with the next step", got)
	}
}
