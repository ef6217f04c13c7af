package emptydir

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// isHugePages reports whether the medium is HugePages or HugePages-SIZE.
func isHugePages(medium v1.StorageMedium) bool {
	return medium == v1.StorageMediumHugePages || strings.HasPrefix(string(medium), string(v1.StorageMediumHugePagesPrefix))
}

// pageSize returns the page size in bytes of a huge page volume. The pod must request pages of that size. If the medium
// names no size, the pod must request exactly one.
func pageSize(pod *v1.Pod, medium v1.StorageMedium) (int64, error) {
	var requested []int64
	collect := func(l v1.ResourceList) error {
		for name := range l {
			s, huge := strings.CutPrefix(string(name), v1.ResourceHugePagesPrefix)
			if !huge {
				continue
			}
			size, err := resource.ParseQuantity(s)
			if err != nil {
				return fmt.Errorf("size of %s: %w", name, err)
			}
			if !slices.Contains(requested, size.Value()) {
				requested = append(requested, size.Value())
			}
		}
		return nil
	}
	if pod.Spec.Resources != nil {
		if err := collect(pod.Spec.Resources.Requests); err != nil {
			return 0, err
		}
	}
	for _, c := range pods.Containers(pod) {
		if err := collect(c.Resources.Requests); err != nil {
			return 0, err
		}
	}
	if s, sized := strings.CutPrefix(string(medium), string(v1.StorageMediumHugePagesPrefix)); sized {
		size, err := resource.ParseQuantity(s)
		if err != nil {
			return 0, fmt.Errorf("emptyDir medium %q: %w", medium, err)
		}
		if !slices.Contains(requested, size.Value()) {
			return 0, fmt.Errorf("emptyDir has medium %s, but no container requests hugepages-%s", medium, s)
		}
		return size.Value(), nil
	}
	switch len(requested) {
	case 0:
		return 0, fmt.Errorf("emptyDir has medium %s, but no container requests huge pages", medium)
	case 1:
		return requested[0], nil
	}
	return 0, fmt.Errorf("emptyDir medium %s can't be used when containers ask for huge pages of several sizes: name the size, as in HugePages-2Mi", medium)
}

// ensureHugePages mounts hugetlbfs on dir, unless dir is already a mount point.
func ensureHugePages(dir string, pod *v1.Pod, medium v1.StorageMedium) error {
	mounted, err := mounts.Is(dir)
	if err != nil || mounted {
		return err
	}
	size, err := pageSize(pod, medium)
	if err != nil {
		return err
	}
	if err := unix.Mount("nodev", dir, "hugetlbfs", 0, "mode=0777,pagesize="+strconv.FormatInt(size, 10)); err != nil {
		return fmt.Errorf("mount huge pages of %d KiB on %s: %w", size>>10, dir, err)
	}
	return nil
}
