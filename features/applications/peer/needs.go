package peer

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply"
)

// AddNeeds adds the packages and images of all applications to those that the supply must keep.
func (m *Manager) AddNeeds(ctx context.Context, needs supply.Needs) error {
	records, err := m.List(ctx)
	if err != nil {
		return err
	}
	return addNeeds(records, needs)
}

func addNeeds(records map[string]*applications.Record, needs supply.Needs) error {
	for name, r := range records {
		text, err := r.Manifests()
		if err != nil {
			return fmt.Errorf("read the manifests of application %s: %w", name, err)
		}
		needs.Application(name, r.Version)
		for _, word := range supply.ImageReferences(string(text)) {
			needs.Image(word, "application "+name)
		}
	}
	return nil
}

// Objects returns the objects and hooks in the manifests of all applications. It leaves out manifests that cannot be
// read, because those cannot be applied either.
func (m *Manager) Objects(ctx context.Context) (all []*unstructured.Unstructured, err error) {
	records, err := m.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the applications: %w", err)
	}
	for _, r := range records {
		text, err := r.Manifests()
		if err != nil {
			continue
		}
		if objects, err := applications.AllObjects(text); err == nil {
			all = append(all, objects...)
		}
	}
	return all, nil
}
