package thalweg

// Version is the version of this library. The servers and the other libraries of a release have the same one.
const Version = "0.12.0"
