include(CMakeFindDependencyMacro)

find_dependency(CURL 7.87)
find_dependency(Threads)
# The application may bring its own copy, of any supported version.
if(NOT TARGET nlohmann_json::nlohmann_json)
    find_dependency(nlohmann_json 3.11)
endif()

include("${CMAKE_CURRENT_LIST_DIR}/millrace-targets.cmake")
