package controllers

import "github.com/tripod-cluster/tripod/controllers/runtime"

// FeatureController is a controller of a feature. The Manager runs it like its own, under a user of its name.
type FeatureController struct {
	Name string
	// Component is the source that its events name.
	Component string
	// New builds the controller. The clients of c act as the controller's user.
	New func(d runtime.Deps, q runtime.Queue, c *Config) (runtime.Controller, error)
}

func featureRegistrations(controllers []FeatureController) []registration {
	var all []registration
	for _, c := range controllers {
		all = append(all, registration{name: c.Name, component: c.Component, build: c.New})
	}
	return all
}
