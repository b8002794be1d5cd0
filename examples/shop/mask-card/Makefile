KIND = admission

# The SDK: the copy that `millrace plugin new` puts here, or else that of Millrace's repository.
include $(firstword $(wildcard sdk-wit) ../../../sdk-wit)/c/plugin.mk
