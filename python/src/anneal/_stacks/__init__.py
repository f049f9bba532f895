"""The stored form of a flow and the requests for its stack, which programs and workers share."""
