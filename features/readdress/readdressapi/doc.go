// Package readdressapi has the routes and types of `controld readdress`.
package readdressapi
