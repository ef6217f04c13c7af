package peer

import (
	"encoding/json"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedConnection_OpensWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		document, err := seal.OpenLocalCopy(pki.Dir(host.PeerDir + "/pki"))
		host.Must(err)
		stored, err := document.SecretKeys.Decrypt(connectionKey, host.Values(connectionKey)[connectionKey])
		host.Must(err)
		var c connection
		host.Must(json.Unmarshal(stored, &c))
		host.WantWhole(stored, c)
	})
}
