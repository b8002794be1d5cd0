NAME = "plugged in"
