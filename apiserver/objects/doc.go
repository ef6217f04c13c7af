// Package objects answers the lists and watches of the Kubernetes API from the store of this process. It stands where
// upstream has its watch cache, and has no copy of the objects: it points to the store's bytes, and makes of them what
// somebody asks for.
//
// # What is held
//
// A Resource has a version for each of its keys, and the changes that the store's history holds. Following the store
// decodes nothing: a write that nobody on this peer looks at costs an entry in a map.
//
// The first look at a version decodes it, and leaves its labels and fields for selectors. Everything else that is made of it
// is a form: the decoded object, an item of a list in a media type and API version, an event of a watch. A form is shared by
// all who need it at the same time, and is garbage after that, unless a list or the beginning of a watch asked for it: those
// come again, and their forms are kept while they are used, within a Budget. Protobuf is seldom kept: once it has been seen
// to be the stored bytes with the resource version put in, it is made of them each time.
//
// # Freshness
//
// There is nothing to catch up with but the store: whoever reads first takes in what the store has applied. A read of the
// latest state waits for a read index before that, and so does one of a revision that has not arrived here.
//
// Writes, reads of single objects at their latest, and whatever cannot be read here go to upstream's etcd3 storage, which
// knows the errors for them.
package objects
