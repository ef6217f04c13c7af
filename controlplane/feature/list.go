package feature

import (
	"context"
	"errors"
	"slices"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// List is the features of a controld process, in the order in which they start and their hooks are called.
type List []Feature

// Routes returns the routes of all features.
func (l List) Routes() (routes []hostapi.Handler) {
	for _, f := range l {
		routes = append(routes, f.Routes...)
	}
	return routes
}

// Tasks returns the tasks of a peer whose narrowest scope is the given one.
func (l List) Tasks(scope Scope) (tasks []Task) {
	for _, f := range l {
		tasks = append(tasks, f.Tasks...)
	}
	return slices.DeleteFunc(tasks, func(t Task) bool { return t.Scope > scope })
}

// NodeSettings reads the settings that the node feed sends. A feature that fails does not hold back the others.
func (l List) NodeSettings(ctx context.Context) (s nodefeed.Settings, err error) {
	for _, f := range l {
		if f.NodeSettings != nil {
			err = errors.Join(err, f.NodeSettings(ctx, &s))
		}
	}
	return s, err
}

// ConnectAPI calls all ConnectAPI hooks, then publish, then all APIPublished hooks. It stops at the first error.
func (l List) ConnectAPI(ctx context.Context, server APIServer, publish func()) error {
	for _, f := range l {
		if f.ConnectAPI != nil {
			if err := f.ConnectAPI(ctx, server); err != nil {
				return err
			}
		}
	}
	publish()
	for _, f := range l {
		if f.APIPublished != nil {
			if err := f.APIPublished(ctx, server); err != nil {
				return err
			}
		}
	}
	return nil
}
