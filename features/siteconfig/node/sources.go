package node

import (
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// Effective returns file, which is noded.yaml, with the site's values that the next start would use. sources says where
// each key has its value from, unless that is the default. It is empty if the site has no value for this node.
func Effective(file config.Config) (c config.Config, sources map[string]string, err error) {
	s, err := readState(file.StateDir)
	if err != nil {
		return file, nil, err
	}
	site := s.next()
	if len(site.Values) == 0 && len(s.Failures) == 0 {
		return file, nil, nil
	}
	if c, err = effective(file, site); err != nil {
		return file, nil, err
	}
	sources = map[string]string{}
	for _, key := range file.Written {
		sources[key] = "noded.yaml"
	}
	differing := site.Values.Differing(c)
	for key, value := range site.Values {
		switch isWritten := slices.Contains(file.Written, key); {
		case isWritten && slices.Contains(differing, key):
			sources[key] = fmt.Sprintf("noded.yaml, instead of the site's %s", value)
		case isWritten:
		case slices.Contains(differing, key):
			sources[key] = fmt.Sprintf("the default, because the site's %s conflicts with noded.yaml", value)
		case site.Overrides[key] != "":
			sources[key] = "the site's override for " + site.Overrides[key]
		default:
			sources[key] = "the site"
		}
	}
	for _, f := range s.Failures {
		for _, key := range without(f.Keys, file.Written) {
			sources[key] = "the previous value, because the site's change was taken back: " + f.Reason
		}
	}
	return c, sources, nil
}
