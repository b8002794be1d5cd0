#pragma once

#include <memory>
#include <mutex>

#include "clock.hpp"
#include "http.hpp"
#include "log.hpp"
#include "settings.hpp"

namespace millrace::detail {

/// Keeps the certificates in step with their files.
class Certificates {
public:
    /// Throws `CertificateError` if the files cannot be used.
    Certificates(const Settings& settings, Log& log);

    /// The last usable contents, from a look at most `max_age` ago. Null without TLS. The pointer
    /// changes only with the contents.
    std::shared_ptr<const Pem> current(Duration max_age);

private:
    void load();

    const Settings& settings_;
    Log& log_;
    std::mutex mutex_;
    Time last_look_;
    std::shared_ptr<const Pem> pem_;
};

}  // namespace millrace::detail
