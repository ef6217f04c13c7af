package dra

import (
	"context"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
)

// mostPause is the longest between two tries while the API is away.
const mostPause = time.Minute

// findSlices marks the drivers that have ResourceSlices for this node and went while no
// noded ran. Those that are there keep theirs, so that a restart of noded is not noticed.
func (d *Drivers) findSlices(ctx context.Context) {
	ours := metav1.ListOptions{FieldSelector: fields.Set{resourceapi.ResourceSliceSelectorNodeName: d.cfg.Node}.String()}
	for pause := d.startWithin; ; pause = min(2*pause, mostPause) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		asked, cancel := context.WithTimeout(ctx, apiTimeout)
		list, err := d.cfg.Client.ResourceV1().ResourceSlices().List(asked, ours)
		cancel()
		if apierrors.IsNotFound(err) { // this API serves none
			return
		}
		if err != nil {
			d.cfg.Log.Debug("ResourceSlices of this node not read, will try again", "err", err)
			continue
		}
		d.mu.Lock()
		for i := range list.Items {
			driver := list.Items[i].Spec.Driver
			if _, known := d.away[driver]; !known {
				d.away[driver] = time.Now()
				d.count(driver)
			}
		}
		d.mu.Unlock()
		return
	}
}

// wipeSlices deletes the ResourceSlices of each driver that has been away for too long, until
// ctx ends. With them the scheduler would send pods here that cannot start.
func (d *Drivers) wipeSlices(ctx context.Context) {
	pause := d.again
	for ctx.Err() == nil {
		driver, at := d.firstAway()
		if driver == "" || time.Now().Before(at) {
			var due <-chan time.Time
			if driver != "" {
				due = time.After(time.Until(at))
			}
			select {
			case <-ctx.Done():
			case <-d.wake:
			case <-due:
			}
			continue
		}
		asked, cancel := context.WithTimeout(ctx, apiTimeout)
		err := d.cfg.Client.ResourceV1().ResourceSlices().DeleteCollection(asked, metav1.DeleteOptions{}, metav1.ListOptions{
			FieldSelector: fields.Set{resourceapi.ResourceSliceSelectorNodeName: d.cfg.Node, resourceapi.ResourceSliceSelectorDriver: driver}.String()})
		cancel()
		failed := err != nil && !apierrors.IsNotFound(err)
		d.mu.Lock()
		if d.away[driver].Equal(at) { // else it was back meanwhile
			delete(d.away, driver)
			if failed {
				d.away[driver] = time.Now().Add(pause)
			}
		}
		d.mu.Unlock()
		switch {
		case !failed:
			pause = d.again
			d.cfg.Log.Info("DRA driver has gone: its ResourceSlices are deleted", "driver", driver)
		case ctx.Err() == nil:
			pause = min(2*pause, mostPause)
			d.cfg.Log.Warn("ResourceSlices of a DRA driver that has gone not deleted, will try again", "driver", driver, "err", err)
		}
	}
}

// firstAway returns the driver whose slices are deleted next, and when; empty: none.
func (d *Drivers) firstAway() (driver string, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, t := range d.away {
		if driver == "" || t.Before(at) {
			driver, at = name, t
		}
	}
	return driver, at
}
