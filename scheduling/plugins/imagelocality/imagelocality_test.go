package imagelocality

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// singleImageView is a cluster in which one node lists one image.
type singleImageView struct {
	plugin.View
	imageName string
}

func (v singleImageView) ImageNodes(image string) int {
	if image == v.imageName {
		return 1
	}
	return 0
}

func TestListedName_MatchesWhatTheRuntimeReports(t *testing.T) {
	sum := "@sha256:" + strings.Repeat("a", 64)
	for image, listed := range map[string]string{
		"nginx":                 "docker.io/library/nginx:latest",
		"team/app:1":            "docker.io/team/app:1",
		"shop.test:5000/app":    "shop.test:5000/app:latest",
		"shop.test/app:1" + sum: "shop.test/app" + sum,
		"short":                 "short:latest",
	} {
		if got := listedName(singleImageView{imageName: listed}, image); got != listed {
			t.Errorf("%s: got %s, want %s", image, got, listed)
		}
	}
}
