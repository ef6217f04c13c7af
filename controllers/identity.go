package controllers

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
)

// restConfigOf returns RestConfig with the credentials of the named controller.
func (c *Config) restConfigOf(name string) (*rest.Config, error) {
	if c.TokenFor == nil || c.RestConfig == nil {
		return c.RestConfig, nil
	}
	user, ok := controllerauth.User(name)
	if !ok {
		return nil, fmt.Errorf("controller %s has no identity: add it to package controllerauth", name)
	}
	config := rest.CopyConfig(c.RestConfig)
	config.BearerToken = c.TokenFor(user)
	return config, nil
}

// completedFor returns a completed copy of c, which must not be completed yet. The dynamic, metadata, scale, metrics and
// disk clients of the copy act as the named controller.
func (c *Config) completedFor(name string) (_ *Config, err error) {
	own := *c
	if own.RestConfig, err = c.restConfigOf(name); err != nil {
		return nil, err
	}
	return &own, own.complete()
}

// eventSinks writes each event as the controller that recorded it. The keys are the events' source components.
type eventSinks map[string]record.EventSink

func (s eventSinks) Create(e *corev1.Event) (*corev1.Event, error) {
	return s[e.Source.Component].Create(e)
}

func (s eventSinks) Update(e *corev1.Event) (*corev1.Event, error) {
	return s[e.Source.Component].Update(e)
}

func (s eventSinks) Patch(e *corev1.Event, patch []byte) (*corev1.Event, error) {
	return s[e.Source.Component].Patch(e, patch)
}
