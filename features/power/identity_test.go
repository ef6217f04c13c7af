package power

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestVerifyIdentity_ByteOrdersAndPlaceholders(t *testing.T) {
	const id, smbios = "7d3a91c2-5b0e-4f68-9a17-c4e2806bd5f3", "c2913a7d-0e5b-684f-9a17-c4e2806bd5f3"
	const boardDefault = "00020003-0004-0005-0006-000700080009"
	for _, tc := range []struct{ bmc, node, otherNode, failure string }{
		{strings.ToUpper(id), id, "", ""},
		{smbios, id, "", ""},
		{"f3d56b80e2c4179a684f0e5bc2913a7d", id, "", ""},
		{id, "8" + id[1:], "", "but node a has"},
		{id, "", "", "but node a has"},
		{id, "", id, "belongs to node b"},
		{id, id, smbios, "same system UUID"},
		{"", "", "", "placeholder"},
		{"Not Settable", "Not Settable", "", "placeholder"},
		{strings.Repeat("f", 32), strings.Repeat("f", 32), "", "placeholder"},
		{boardDefault, boardDefault, "", "placeholder"},
	} {
		a, b := &corev1.Node{}, &corev1.Node{}
		a.Name, a.Status.NodeInfo.SystemUUID, b.Name, b.Status.NodeInfo.SystemUUID = "a", tc.node, "b", tc.otherNode
		if err := verifyIdentity(tc.bmc, a, []*corev1.Node{a, b}); (err == nil) != (tc.failure == "") || err != nil && !strings.Contains(err.Error(), tc.failure) {
			t.Errorf("%+v: got %v, want the failure %q", tc, err, tc.failure)
		}
	}
}
