package apiserver

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestBootstrapRBAC_GrantsNodesTheirRoutes(t *testing.T) {
	objects := bootstrapRBAC()
	var got []string
	for _, b := range objects.clusterBindings {
		for _, role := range objects.roles {
			for _, rule := range role.Rules {
				if b.Subjects[0].Name == "system:nodes" && b.RoleRef.Name == role.Name && len(rule.NonResourceURLs) > 0 {
					got = append(got, fmt.Sprintln(role.Name, rule.Verbs, rule.NonResourceURLs))
				}
			}
		}
	}
	slices.Sort(got)
	const want = `tripod:image-puller [get head] [/v2/*]
tripod:node-backup [get head post delete] [/tripod/v1/backup/repositories/*]
tripod:node-backup [post] [/tripod/v1/backup/barrier]
tripod:node-feed [get] [/tripod/v1/nodes]
tripod:node-fencing [post] [/tripod/v1/fencing/lease]
tripod:node-fencing [post] [/tripod/v1/fencing/suspects]
tripod:node-networks [get] [/tripod/v1/networks]
tripod:node-policies [get] [/tripod/v1/policies]
tripod:node-reachability [get] [/tripod/v1/reachability]
tripod:node-security [get] [/tripod/v1/security]
tripod:node-supply [get] [/tripod/v1/upkeep]
tripod:node-supply [post] [/tripod/v1/upkeep]
`
	if text := strings.Join(got, ""); text != want {
		t.Errorf("got:\n%swant:\n%s", text, want)
	}
}
