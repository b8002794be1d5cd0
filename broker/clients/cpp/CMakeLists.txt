cmake_minimum_required(VERSION 3.18)

set(MILLRACE_VERSION 0.6.0-dev)
string(REGEX MATCH "^[0-9.]+" version_number ${MILLRACE_VERSION})
project(millrace VERSION ${version_number} LANGUAGES CXX)

include(CMakePackageConfigHelpers)
include(GNUInstallDirs)

# An application that fetches this library may bring its own copies of these.
if(NOT TARGET CURL::libcurl)
    find_package(CURL 7.87 REQUIRED)
endif()
if(NOT TARGET nlohmann_json::nlohmann_json)
    find_package(nlohmann_json 3.11 REQUIRED)
endif()
find_package(Threads REQUIRED)

add_library(millrace
    src/batch.cpp
    src/calls.cpp
    src/certificates.cpp
    src/client.cpp
    src/descriptors.cpp
    src/encoding.cpp
    src/event.cpp
    src/failure.cpp
    src/handler.cpp
    src/http.cpp
    src/json.cpp
    src/judge.cpp
    src/leases.cpp
    src/ledger.cpp
    src/log.cpp
    src/nodes.cpp
    src/pool.cpp
    src/receiver.cpp
    src/request.cpp
    src/responses.cpp
    src/retries.cpp
    src/sender.cpp
    src/settings.cpp
    src/slowdown.cpp
    src/threads.cpp
    src/transport.cpp
    src/worker.cpp)
add_library(millrace::millrace ALIAS millrace)

set_target_properties(millrace PROPERTIES POSITION_INDEPENDENT_CODE ON VERSION ${PROJECT_VERSION})
# As one translation unit, since the standard headers take most of the time of each source.
set_target_properties(millrace PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 0)
target_compile_definitions(millrace PRIVATE MILLRACE_VERSION="${MILLRACE_VERSION}")
target_compile_features(millrace PUBLIC cxx_std_17)
target_include_directories(millrace PUBLIC
    $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_link_libraries(millrace
    PUBLIC nlohmann_json::nlohmann_json
    PRIVATE CURL::libcurl Threads::Threads)

string(COMPARE EQUAL "${CMAKE_SOURCE_DIR}" "${PROJECT_SOURCE_DIR}" is_top_level)
option(MILLRACE_INSTALL "Install the library and its CMake package" ${is_top_level})

if(MILLRACE_INSTALL)
    set(package_folder ${CMAKE_INSTALL_LIBDIR}/cmake/millrace)
    write_basic_package_version_file(millrace-config-version.cmake COMPATIBILITY SameMajorVersion)

    install(TARGETS millrace EXPORT millrace-targets)
    install(DIRECTORY include/millrace TYPE INCLUDE)
    install(EXPORT millrace-targets NAMESPACE millrace:: DESTINATION ${package_folder})
    install(FILES cmake/millrace-config.cmake ${PROJECT_BINARY_DIR}/millrace-config-version.cmake
        DESTINATION ${package_folder})
endif()
