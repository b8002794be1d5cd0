#include "certificates.hpp"

#include "encoding.hpp"

namespace millrace::detail {
namespace {

[[noreturn]] void throw_unusable(const std::string& text) {
    Failure(Kind::certificate, text).raise();
}

std::string read_pem(const std::string& option, const std::string& path) {
    if (path.empty()) {
        return {};
    }

    const std::optional<std::string> content = read_file(path);
    if (!content) {
        throw_unusable("cannot read " + option + " " + path);
    }

    // A parser may silently skip a last block that is half written.
    const std::size_t last_block = content->rfind("-----BEGIN");
    if (content->find("-----END", last_block) == std::string::npos) {
        throw_unusable(option + " " + path + " is incomplete, or not PEM");
    }
    return *content;
}

}  // namespace

Certificates::Certificates(const Settings& settings, Log& log) : settings_(settings), log_(log) {
    if (!settings.uses_tls()) {
        return;
    }
    if (settings.cert_file.empty() && !settings.key_file.empty()) {
        throw_unusable("key_file needs a cert_file");
    }
    load();
}

std::shared_ptr<const Pem> Certificates::current(Duration max_age) {
    std::unique_lock lock(mutex_);
    try {
        if (pem_ && Clock::now() - last_look_ >= max_age) {
            load();
        }
        return pem_;
    } catch (const CertificateError& error) {
        std::shared_ptr<const Pem> previous = pem_;
        lock.unlock();
        log_.warn(std::string("keeping the previous certificates: ") + error.what());
        return previous;
    }
}

void Certificates::load() {
    last_look_ = Clock::now();
    Pem pem{read_pem("ca_file", settings_.ca_file), read_pem("cert_file", settings_.cert_file),
            read_pem("key_file", settings_.key_file)};
    if (pem_ && pem.ca == pem_->ca && pem.cert == pem_->cert && pem.key == pem_->key) {
        return;
    }

    if (!pem.ca.empty() || !pem.cert.empty()) {
        if (const std::optional<std::string> fault = find_fault(pem)) {
            throw_unusable("cannot load ca_file, or cert_file with its key: " + *fault);
        }
    }
    pem_ = std::make_shared<Pem>(std::move(pem));
}

}  // namespace millrace::detail
