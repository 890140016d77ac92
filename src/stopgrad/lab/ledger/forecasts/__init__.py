"""How well the theory forecasts a collapse, on the way from its linear model to a real network."""
