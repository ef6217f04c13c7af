package restore

import (
	"fmt"
	"slices"
	"testing"
)

func TestCompare_ShowsTheAddressOfAServiceThatWasHeadless(t *testing.T) {
	const service = "{apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop}, spec: {clusterIP: %[1]s, clusterIPs: [%[1]s]}}"
	got := Compare(stateOf(t, shop, fmt.Sprintf(service, "None")), stateOf(t, shop, fmt.Sprintf(service, "10.96.0.9")))
	want := []FieldChange{
		{Path: "spec.clusterIP", Snapshot: `"None"`, Current: `"10.96.0.9"`},
		{Path: "spec.clusterIPs", Snapshot: `["None"]`, Current: `["10.96.0.9"]`},
	}
	if len(got) != 1 || !slices.Equal(got[0].Fields, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
