// Package overload tests three real peers under overload. Its simulated nodes run noded's API client, Node and Lease
// manager and pod status manager. `make suite NAME=overload` runs it.
package overload
