# Builds against the installed package. `install` adds readme.cpp and the library's tests.
cmake_minimum_required(VERSION 3.18)
project(conformance LANGUAGES CXX)

find_package(millrace REQUIRED)
find_package(Threads REQUIRED)
link_libraries(millrace::millrace Threads::Threads)

add_executable(driver driver.cpp)
add_executable(readme readme.cpp)

file(GLOB test_sources tests/*.cpp)
add_executable(tests ${test_sources})
set_target_properties(tests PROPERTIES OUTPUT_NAME test UNITY_BUILD ON)
# As another version does, this option makes nlohmann::json another type than the library's.
target_compile_definitions(tests PRIVATE JSON_DIAGNOSTICS=1)
