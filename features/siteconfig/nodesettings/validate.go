package nodesettings

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	kjson "sigs.k8s.io/json"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

const (
	// maxOverrides bounds the work of Validate, which tries all pairs.
	maxOverrides = 32
	// maxBytes bounds what the node feed sends to every node.
	maxBytes = 64 << 10
)

// Check validates a value of siteconfig.NodesKey before it is stored. Its errors begin with that key.
func Check(value json.RawMessage) error {
	if len(value) > maxBytes {
		return fmt.Errorf("nodes: the section is larger than %d KiB: shorten it", maxBytes>>10)
	}
	var site Site
	unknown, err := kjson.UnmarshalStrict(value, &site)
	if err := errors.Join(append(unknown, err)...); err != nil {
		return withPrefix("nodes: ", err, "")
	}
	return withPrefix("nodes.", site.Validate(), "")
}

// Decode parses a stored value. It ignores the keys of a later release, so a node that does not know a key stays pending.
func Decode(value json.RawMessage) (site Site, err error) {
	err = json.Unmarshal(value, &site)
	return site, err
}

// Validate returns what noded would refuse or warn about on any host, whatever its labels. Each line of the error begins
// with the dotted key below `nodes`, such as overrides[0].settings.maxPods.
func (s Site) Validate() error {
	if len(s.Overrides) > maxOverrides {
		return fmt.Errorf("overrides: %d are more than %d: give nodes with equal settings a common label", len(s.Overrides), maxOverrides)
	}
	if err := s.checkLast(s.Settings, nil); err != nil {
		return withPrefix("settings.", err, "")
	}
	for i, o := range s.Overrides {
		key := fmt.Sprintf("overrides[%d].", i)
		if err := o.checkLabels(); err != nil {
			return withPrefix(key, err, "")
		}
		if err := (Site{Settings: s.Settings, Overrides: s.Overrides[:i+1]}).checkLast(o.Settings, o.Labels); err != nil {
			return withPrefix(key+"settings.", err, "")
		}
	}
	// No rule of the validation spans the values of more than two overrides.
	for i, o := range s.Overrides {
		for _, earlier := range s.Overrides[:i] {
			both := labels.Merge(earlier.Labels, o.Labels)
			if _, err := s.Resolve(both).Values.Apply(config.Default()); err != nil {
				return withPrefix(fmt.Sprintf("overrides[%d].settings.", i), err, fmt.Sprintf(" (on a node with the labels %s)", both))
			}
		}
	}
	return nil
}

// checkLast validates last, which are the last settings in s, on a node with these labels.
func (s Site) checkLast(last Settings, nodeLabels map[string]string) error {
	if (last.EvictionSoft == nil) != (last.EvictionSoftGracePeriod == nil) {
		return errors.New("evictionSoft: write it together with evictionSoftGracePeriod, because each threshold needs its grace period")
	}
	if last.Proxy.Mode != nil && *last.Proxy.Mode == "none" {
		return errors.New("proxy.mode: none would remove the Service rules from running nodes: write it in the noded.yaml of each node that has another proxy")
	}
	_, err := s.Resolve(nodeLabels).Values.Apply(config.Default())
	return err
}

func (o Override) checkLabels() error {
	if len(o.Labels) == 0 {
		return errors.New("labels: give at least one label, or move the keys to nodes.settings")
	}
	for _, key := range slices.Sorted(maps.Keys(o.Labels)) {
		if problems := append(validation.IsQualifiedName(key), validation.IsValidLabelValue(o.Labels[key])...); len(problems) > 0 {
			return fmt.Errorf("labels: %q: %s", key, problems[0])
		}
	}
	return nil
}

// withPrefix returns err with a prefix and a suffix on each line.
func withPrefix(prefix string, err error, suffix string) error {
	if err == nil {
		return nil
	}
	var lines []error
	for line := range strings.SplitSeq(err.Error(), "\n") {
		lines = append(lines, errors.New(prefix+line+suffix))
	}
	return errors.Join(lines...)
}
