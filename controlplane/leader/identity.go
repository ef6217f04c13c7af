package leader

import (
	"errors"
	"fmt"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
)

// ControllerConfig returns a client configuration with the credentials that the named controller has when this peer is
// the leader.
func (r *Runner) ControllerConfig(name string) (*rest.Config, error) {
	api := r.API.Server()
	if api == nil {
		return nil, errors.New("the API server has not started yet")
	}
	user, ok := controllerauth.User(name)
	if !ok {
		return nil, fmt.Errorf("there is no controller %q", name)
	}
	return configAs(api, user), nil
}

// configAs returns a loopback configuration that acts as user in a hardened cluster, and as the API server in any other.
func configAs(api *apiserver.Server, user string) *rest.Config {
	config := api.LoopbackConfig()
	config.UserAgent = "controld"
	if tokenFor := api.ControllerTokens(); tokenFor != nil {
		config.BearerToken = tokenFor(user)
	}
	// Fencing acts as the node lifecycle controller, and stays exempt from priority and fairness.
	switch user {
	case controllerauth.SchedulerUser:
		apiserver.UseSchedulerPriority(config)
	case controllerauth.ManagerUser: // The controllers copy this configuration.
		apiserver.UseControllerPriority(config)
	}
	return config
}
