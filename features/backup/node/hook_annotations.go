package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// The annotations and their defaults follow https://velero.io/docs/latest/backup-hooks/.
const (
	defaultHookTimeout = 30 * time.Second
	// maxHookTimeout keeps one pod from holding up the site's backups for days. It is also the hookBudget of a namespace.
	maxHookTimeout = 6 * time.Hour
)

// hook is a command that runs in a container before or after the capture.
type hook struct {
	Container       string        `json:"container"`
	Command         []string      `json:"command"`
	Timeout         time.Duration `json:"timeoutNanoseconds"`
	continueOnError bool
}

// parseHook returns a pod's "pre" or "post" hook, or nil if it has none. Each of Tripod's annotations overrides Velero's
// annotation of the same name, even if it is empty.
func parseHook(pod *v1.Pod, phase string) (*hook, error) {
	velero := phase + sitebackup.VeleroHookDomain
	// Velero takes its older annotations, which name no phase, as the pre hook.
	older := sitebackup.VeleroHookDomain[1:]
	if phase == "pre" && pod.Annotations[velero+"command"] == "" && pod.Annotations[older+"command"] != "" {
		velero = older
	}
	key := func(field string) string {
		if _, ok := pod.Annotations[phase+sitebackup.HookDomain+field]; ok {
			return phase + sitebackup.HookDomain + field
		}
		return velero + field
	}
	value := func(field string) string { return strings.TrimSpace(pod.Annotations[key(field)]) }
	invalid := func(field, want string) (*hook, error) {
		return nil, fmt.Errorf("the annotation %s of pod %s/%s must be %s", key(field), pod.Namespace, pod.Name, want)
	}

	command := value("command")
	if command == "" {
		return nil, nil
	}
	h := &hook{Command: []string{command}, Container: cmp.Or(value("container"), pod.Spec.Containers[0].Name)}
	if command[0] == '[' && (json.Unmarshal([]byte(command), &h.Command) != nil || len(h.Command) == 0) {
		return invalid("command", `a program or a JSON array, such as ["/bin/sh", "-c", "sync"]`)
	}
	if !slices.ContainsFunc(slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers), func(c v1.Container) bool { return c.Name == h.Container }) {
		return invalid("container", "the name of one of its containers")
	}
	switch strings.ToLower(value("on-error")) {
	case "", "fail":
	case "continue":
		h.continueOnError = true
	default:
		return invalid("on-error", "Fail or Continue")
	}
	timeout, err := time.ParseDuration(cmp.Or(value("timeout"), "0"))
	if err != nil || timeout < 0 || timeout > maxHookTimeout {
		return invalid("timeout", fmt.Sprintf("a duration of at most %gh, such as 30s or 5m", maxHookTimeout.Hours()))
	}
	h.Timeout = cmp.Or(timeout, defaultHookTimeout)
	return h, nil
}
