package cri

import (
	"context"

	v1 "k8s.io/api/core/v1"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// ContainerIn is the former name of SetContainerUserNamespace.
//
// Deprecated: Use [SetContainerUserNamespace].
func ContainerIn(r userns.Range, pod *v1.Pod, c *v1.Container, cfg *runtimeapi.ContainerConfig) {
	SetContainerUserNamespace(r, pod, c, cfg)
}

// Labels is the former name of SELinuxEnabled.
//
// Deprecated: Use [SELinuxEnabled].
func Labels(ctx context.Context, rt internalapi.RuntimeService) bool { return SELinuxEnabled(ctx, rt) }

// OwnUsers is the former name of WantsUserNamespace.
//
// Deprecated: Use [WantsUserNamespace].
func OwnUsers(pod *v1.Pod) bool { return WantsUserNamespace(pod) }

// SandboxIn is the former name of SetSandboxUserNamespace.
//
// Deprecated: Use [SetSandboxUserNamespace].
func SandboxIn(r userns.Range, cfg *runtimeapi.PodSandboxConfig) *runtimeapi.PodSandboxConfig {
	return SetSandboxUserNamespace(r, cfg)
}

// Unmappable is the former name of ExplainIDMapError.
//
// Deprecated: Use [ExplainIDMapError].
func Unmappable(err error) error { return ExplainIDMapError(err) }
