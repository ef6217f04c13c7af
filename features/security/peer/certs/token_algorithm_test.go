package certs

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestRotation_TokenAlgorithm(t *testing.T) {
	first, err := pki.FirstGeneration(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	s := authorities.Observation{Now: first.Made, Document: &seal.Contents{Authorities: []pki.Generation{first}}}
	for i, step := range []struct {
		after                    time.Duration
		requested, want, wantErr string
	}{
		{after: 2 * time.Hour, want: "ES256"},
		{requested: "RS256", wantErr: "within the last hour"},
		{after: 2 * time.Hour, requested: "HS256", wantErr: "use ES256 or RS256"},
		{requested: "RS256", want: "RS256"},
		{requested: "RS256", want: "RS256"},
		{after: 2 * time.Hour, want: "RS256"},
		{after: 2 * time.Hour, requested: "ES256", want: "ES256"},
	} {
		s.Now = s.Now.Add(step.after)
		keyInUse := s.Document.Authorities[0].Bundle.SAKey
		doc, err := withTokenAlgorithm(step.requested, authorities.Rotation)(s)
		if !bytes.Equal(s.Document.Authorities[0].Bundle.SAKey, keyInUse) {
			t.Fatalf("step %d replaced a key that is in use", i)
		}
		if (err != nil) != (step.wantErr != "") || !strings.Contains(fmt.Sprint(err), step.wantErr) {
			t.Fatalf("step %d: got the error %v, want %q", i, err, step.wantErr)
		}
		if err != nil {
			continue
		}
		if got := doc.Authorities[0].Bundle.TokenAlgorithm(); got != step.want {
			t.Errorf("step %d: got %s, want %s", i, got, step.want)
		}
		s.Document = doc
	}
}
