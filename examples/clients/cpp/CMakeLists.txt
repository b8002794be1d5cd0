cmake_minimum_required(VERSION 3.18)
project(orders LANGUAGES CXX)

# The library of this checkout. With an installed one, use `find_package(millrace REQUIRED)`.
add_subdirectory(../../../broker/clients/cpp millrace)

add_executable(orders orders.cpp)
target_link_libraries(orders PRIVATE millrace::millrace)
