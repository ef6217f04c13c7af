package peer

import (
	"context"
	"fmt"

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
