# Defines the target cairn::cairn: the shared library, with the headers for C and C++.
if(NOT TARGET cairn::cairn)
  get_filename_component(_cairn_prefix "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)
  add_library(cairn::cairn SHARED IMPORTED)
  set_target_properties(cairn::cairn PROPERTIES
    IMPORTED_LOCATION "${_cairn_prefix}/lib/@LIBRARY@"
    IMPORTED_IMPLIB "${_cairn_prefix}/lib/cairn.lib"
    INTERFACE_INCLUDE_DIRECTORIES "${_cairn_prefix}/include")
  unset(_cairn_prefix)
endif()
