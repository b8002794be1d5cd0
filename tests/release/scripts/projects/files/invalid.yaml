# Has an unknown section.
project: returns
queus: {}
