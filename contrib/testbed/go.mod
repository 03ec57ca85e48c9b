// Measures the quality of balancing with real agents; see README.md. Standard library only.
module backhand/contrib/testbed

go 1.26.0
