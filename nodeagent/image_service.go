package nodeagent

import internalapi "k8s.io/cri-api/pkg/apis"

// ImageService returns the agent's connection to the runtime's image service.
func (a *Agent) ImageService() internalapi.ImageManagerService { return a.images.runtime }
