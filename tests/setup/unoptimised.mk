# librdkafka optimises even in a debug build, which takes minutes. `make test` and `make lint` name this file in MAKEFILES, so that
# librdkafka's make reads it. CFLAGS in the environment would do too, but Cargo would then compile AWS-LC and everything above it again.
%.o: CFLAGS += -O0 -g0
%.o: CXXFLAGS += -O0 -g0
