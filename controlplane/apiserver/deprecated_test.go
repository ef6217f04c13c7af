package apiserver

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/networks"
)

func TestDefaultServiceCIDR_IsTheDefaultOfPackageNetworks(t *testing.T) {
	if want := networks.Default(networks.IPv4).Services.String(); DefaultServiceCIDR != want {
		t.Errorf("got %s, want %s", DefaultServiceCIDR, want)
	}
}
