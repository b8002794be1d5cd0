#include "http.hpp"

#include <curl/curl.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <new>

#include "descriptors.hpp"
#include "encoding.hpp"
#include "silent_peer.hpp"

namespace millrace::detail {

template <auto release>
struct Releaser {
    template <typename Handle>
    void operator()(Handle* handle) const {
        release(handle);
    }
};

namespace {

constexpr std::size_t idle_connections_max = 64;
// A connection that later requests have not needed for so long is left over from a burst.
constexpr Duration surplus_age = 10s;
// The slowest uplink, in bytes per second, on which a first attempt succeeds.
constexpr std::int64_t slow_uplink = 32 << 10;
// The broker may still be leasing for a younger poll, which a repetition can miss.
constexpr Duration poll_age_min = 500ms;
// How often a waiting exchange looks at its flags.
constexpr int flag_interval_ms = 100;

using Easy = std::unique_ptr<CURL, Releaser<curl_easy_cleanup>>;
using Multi = std::unique_ptr<CURLM, Releaser<curl_multi_cleanup>>;
using HeaderList = std::unique_ptr<curl_slist, Releaser<curl_slist_free_all>>;
using ErrorText = std::array<char, CURL_ERROR_SIZE>;

template <typename Handle>
Handle* allocated(Handle* handle) {
    if (handle == nullptr) {
        throw std::bad_alloc();
    }
    return handle;
}

Easy new_easy() {
    [[maybe_unused]] static const CURLcode initialized = curl_global_init(CURL_GLOBAL_DEFAULT);
    return Easy(allocated(curl_easy_init()));
}

/// Whether libcurl leaves open on `exec` the pairs of descriptors with which it wakes itself.
bool leaks_wakeup_pairs() { return curl_version_info(CURLVERSION_NOW)->version_num < 0x080900; }

Multi new_multi() {
    Multi multi(allocated(curl_multi_init()));
#if LIBCURL_VERSION_NUM >= 0x081400
    // These versions keep the resolver's threads here. See CURLOPT_QUICK_EXIT.
    curl_multi_setopt(multi.get(), CURLMOPT_QUICK_EXIT, 1L);
#endif
    if (leaks_wakeup_pairs()) {
        protect_pair([&multi] { curl_multi_wakeup(multi.get()); });
    }
    return multi;
}

/// Before a transfer has a socket, it waits for one end of a pair with the resolver's thread.
void protect_resolver_pair(CURLM* multi) {
    fd_set readable{};
    fd_set others{};
    int highest = -1;
    curl_multi_fdset(multi, &readable, &others, &others, &highest);
    if (highest >= 0 && FD_ISSET(highest, &readable) && is_inheritable(highest)) {
        protect_with_peer(highest);
    }
}

void set_blob(CURL* easy, CURLoption option, const std::string& content) {
    curl_blob blob{const_cast<char*>(content.data()), content.size(), CURL_BLOB_COPY};
    curl_easy_setopt(easy, option, &blob);
}

void configure_tls(CURL* easy, const Pem& pem) {
    curl_easy_setopt(easy, CURLOPT_SSLVERSION, static_cast<long>(CURL_SSLVERSION_TLSv1_2));
    if (!pem.ca.empty()) {
        curl_easy_setopt(easy, CURLOPT_CAINFO, nullptr);
        curl_easy_setopt(easy, CURLOPT_CAPATH, nullptr);
        set_blob(easy, CURLOPT_CAINFO_BLOB, pem.ca);
    }

    if (!pem.cert.empty()) {
        set_blob(easy, CURLOPT_SSLCERT_BLOB, pem.cert);
        set_blob(easy, CURLOPT_SSLKEY_BLOB, pem.key.empty() ? pem.cert : pem.key);
        // Otherwise an encrypted key would prompt on the terminal.
        curl_easy_setopt(easy, CURLOPT_KEYPASSWD, "");
    }
}

HeaderList list_headers(const Headers& headers) {
    // Without these lines, libcurl would add its own values.
    std::vector<std::string> lines = {"expect:"};
    if (headers.count("content-type") == 0) {
        lines.emplace_back("content-type:");
    }
    for (const auto& [name, value] : headers) {
        lines.push_back(name);
        lines.back().append(value.empty() ? ";" : ": ").append(value);
    }

    HeaderList list;
    for (const std::string& line : lines) {
        curl_slist* longer = allocated(curl_slist_append(list.get(), line.c_str()));
        if (!list) {
            list.reset(longer);
        }
    }
    return list;
}

bool is_set(const Flag* flag) { return flag != nullptr && flag->is_set(); }

/// The progress of one exchange, which libcurl's callbacks report.
struct Transfer {
    explicit Transfer(const Request& sent) : request(sent) {}

    bool is_too_silent() const {
        Duration allowed = request.timeout;
        if (connected_at && !is_responding) {
            // Buffers hide how much of the body is still on its way.
            const auto bytes = static_cast<std::int64_t>(request.body.size());
            const Duration upload(1000 * bytes / slow_uplink << std::min(request.timeouts, 6));
            allowed += upload + request.wait;
        }
        return Clock::now() - last_progress > allowed;
    }

    bool is_unwanted() const {
        const bool is_young = connected_at && Clock::now() - *connected_at < poll_age_min;
        return is_set(request.abort) || (is_set(request.hang_up) && !is_young && !is_responding);
    }

    const Request& request;
    Response response;
    Time last_progress = Clock::now();
    std::optional<Time> connected_at;
    curl_off_t uploaded_bytes = 0;
    bool is_responding = false;
};

curl_socket_t on_open(void*, curlsocktype, curl_sockaddr* address) noexcept {
    return open_socket(address->family, address->socktype, address->protocol);
}

int on_close(void* is_given_up, curl_socket_t descriptor) noexcept {
    // A forked child has a copy of the socket, which would keep a long poll alive.
    if (*static_cast<bool*>(is_given_up)) {
        shutdown(descriptor, SHUT_RDWR);
    }
    return close(descriptor);
}

int on_connected(void* context, char*, char*, int, int) noexcept {
    Transfer& transfer = *static_cast<Transfer*>(context);
    // libcurl repeats a request whose reused connection dies, which would hide that it is in doubt.
    if (transfer.connected_at) {
        return CURL_PREREQFUNC_ABORT;
    }

    transfer.last_progress = Clock::now();
    transfer.connected_at = transfer.last_progress;
    if (transfer.request.on_connected) {
        transfer.request.on_connected();
    }
    return CURL_PREREQFUNC_OK;
}

std::size_t on_header(char* bytes, std::size_t, std::size_t size, void* context) noexcept {
    Transfer& transfer = *static_cast<Transfer*>(context);
    transfer.last_progress = Clock::now();
    transfer.is_responding = true;

    const std::string_view line(bytes, size);
    const std::string_view name = before(line, ':');
    if (name.size() < line.size()) {
        transfer.response.headers[lowercase(name)] = trim(line.substr(name.size() + 1));
    }
    return size;
}

std::size_t on_body(char* bytes, std::size_t, std::size_t size, void* context) noexcept {
    Transfer& transfer = *static_cast<Transfer*>(context);
    transfer.last_progress = Clock::now();
    transfer.response.body.append(bytes, size);
    return size;
}

std::string cause_of(CURLcode code, const ErrorText& text) {
    return text[0] != 0 ? text.data() : curl_easy_strerror(code);
}

bool is_certificate_alert(const std::string& cause) {
    return contains(cause, "alert") &&
           (contains(cause, "certificate") || contains(cause, "unknown ca") ||
            contains(cause, "decrypt"));
}

Failure no_response(const std::string& node, const Transfer& transfer, const std::string& cause) {
    const bool was_connected = transfer.connected_at.has_value();
    const std::string subject = was_connected ? "no response from " : "cannot connect to ";

    Failure failure(Kind::unavailable, subject + node + ": " + cause);
    failure.is_in_doubt = was_connected;
    return failure;
}

/// Goes by the texts of the TLS library where libcurl has one code for several causes.
Failure explain(const std::string& node, const Transfer& transfer, CURLcode code,
                const std::string& cause) {
    if (code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE) {
        return {Kind::certificate,
                "the certificate of " + node + " is not trusted: " + cause + "; check ca_file"};
    }
    if (code == CURLE_SSL_CERTPROBLEM || is_certificate_alert(cause)) {
        return {Kind::certificate,
                node + " refused the client's certificate: " + cause + "; check cert_file"};
    }

    const bool is_not_tls = contains(cause, "wrong version number") ||
                            contains(cause, "packet length too long");
    if (code == CURLE_SSL_CONNECT_ERROR && is_not_tls) {
        return {Kind::bad_address, node + " does not speak TLS; check the scheme and the port"};
    }
    if (code == CURLE_UNSUPPORTED_PROTOCOL || code == CURLE_WEIRD_SERVER_REPLY) {
        Failure failure(Kind::bad_address,
                        node + " does not speak HTTP; check the port, or use https");
        failure.is_in_doubt = transfer.connected_at.has_value();
        return failure;
    }

    const bool was_repeated = code == CURLE_ABORTED_BY_CALLBACK;
    return no_response(node, transfer, was_repeated ? "the connection was closed" : cause);
}

std::string url_part(CURLU* url, CURLUPart part) {
    char* text = nullptr;
    curl_url_get(url, part, &text, 0);
    const std::unique_ptr<char, Releaser<curl_free>> owned(text);
    return owned ? text : "";
}

}  // namespace

/// The handles of libcurl that hold one connection, and serve one exchange at a time.
class Connection {
public:
    Connection(const Proxy& proxy, std::shared_ptr<const Pem> pem)
        : pem_(std::move(pem)), easy_(new_easy()), multi_(new_multi()) {
        set(CURLOPT_NOSIGNAL, 1L);
        set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
        set(CURLOPT_PATH_AS_IS, 1L);
        set(CURLOPT_TCP_KEEPALIVE, 1L);
        set(CURLOPT_ERRORBUFFER, error_text_.data());
        set(CURLOPT_OPENSOCKETFUNCTION, on_open);
        set(CURLOPT_CLOSESOCKETFUNCTION, on_close);
        set(CURLOPT_CLOSESOCKETDATA, &is_given_up_);
        set(CURLOPT_PREREQFUNCTION, on_connected);
        set(CURLOPT_HEADERFUNCTION, on_header);
        set(CURLOPT_WRITEFUNCTION, on_body);

        // Otherwise giving up waits for the name server. The resolver's thread cleans up itself.
        set(CURLOPT_QUICK_EXIT, 1L);

        // Even when empty, these keep libcurl from reading the standard variables.
        set(CURLOPT_PROXY, proxy.url.c_str());
        set(CURLOPT_NOPROXY, proxy.exceptions.c_str());
        set(CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);

        if (pem_) {
            configure_tls(easy_.get(), *pem_);
        }
    }

    bool uses(const std::shared_ptr<const Pem>& pem) const { return pem == pem_; }

    Response exchange(const std::string& node, const Request& request, const Headers& headers) {
        Transfer transfer(request);
        const HeaderList header_list = list_headers(headers);
        prepare(node, transfer, header_list);

        curl_multi_add_handle(multi_.get(), easy_.get());
        const std::optional<CURLcode> code = drive(transfer);
        Response& response = transfer.response;
        last_code_ = code;
        is_given_up_ = !code;

        if (code == CURLE_OK) {
            response.status = status(CURLINFO_RESPONSE_CODE);
        } else if (status(CURLINFO_HTTP_CONNECTCODE) == 407) {
            response.status = 407;
        } else if (code) {
            response.failure = explain(node, transfer, *code, cause_of(*code, error_text_));
        } else if (transfer.is_unwanted()) {
            response.failure = no_response(node, transfer, "the client has left");
            response.was_abandoned = true;
        } else {
            response.failure = no_response(node, transfer, "timed out");
            response.failure->is_timeout = true;
        }

        curl_multi_remove_handle(multi_.get(), easy_.get());
        return std::move(response);
    }

    /// Why the last exchange could not load the certificates, if that is how it ended.
    std::optional<std::string> loading_fault() const {
        if (last_code_ == CURLE_SSL_CERTPROBLEM || last_code_ == CURLE_SSL_CACERT_BADFILE) {
            return cause_of(*last_code_, error_text_);
        }
        return std::nullopt;
    }

private:
    template <typename Value>
    void set(CURLoption option, Value value) {
        curl_easy_setopt(easy_.get(), option, value);
    }

    int status(CURLINFO source) const {
        long status = 0;
        curl_easy_getinfo(easy_.get(), source, &status);
        return static_cast<int>(status);
    }

    void prepare(const std::string& node, Transfer& transfer, const HeaderList& headers) {
        const Request& request = transfer.request;
        error_text_[0] = 0;
        set(CURLOPT_URL, (node + request.path).c_str());
        set(CURLOPT_HTTPHEADER, headers.get());
        set(CURLOPT_PREREQDATA, &transfer);
        set(CURLOPT_HEADERDATA, &transfer);
        set(CURLOPT_WRITEDATA, &transfer);

        // This undoes the method of the previous exchange.
        set(CURLOPT_HTTPGET, 1L);
        set(CURLOPT_CUSTOMREQUEST, request.method.c_str());
        if (request.method == "HEAD") {
            set(CURLOPT_NOBODY, 1L);
        } else if (!request.body.empty() || request.method == "POST" || request.method == "PUT") {
            set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
            set(CURLOPT_POSTFIELDS, request.body.data());
        }
    }

    /// Returns nothing if the transfer is given up.
    std::optional<CURLcode> drive(Transfer& transfer) {
        while (true) {
            int count = 0;
            if (curl_multi_perform(multi_.get(), &count) != CURLM_OK) {
                return CURLE_FAILED_INIT;
            }
            if (const CURLMsg* ending = curl_multi_info_read(multi_.get(), &count)) {
                return ending->data.result;
            }

            if (!transfer.connected_at && leaks_wakeup_pairs()) {
                protect_resolver_pair(multi_.get());
            }

            curl_off_t uploaded_bytes = 0;
            curl_easy_getinfo(easy_.get(), CURLINFO_SIZE_UPLOAD_T, &uploaded_bytes);
            if (uploaded_bytes > transfer.uploaded_bytes) {
                transfer.uploaded_bytes = uploaded_bytes;
                transfer.last_progress = Clock::now();
            }

            if (transfer.is_unwanted() || transfer.is_too_silent()) {
                return std::nullopt;
            }
            if (transfer.request.on_waiting) {
                transfer.request.on_waiting();
            }
            curl_multi_poll(multi_.get(), nullptr, 0, flag_interval_ms, nullptr);
        }
    }

    std::shared_ptr<const Pem> pem_;
    ErrorText error_text_{};
    std::optional<CURLcode> last_code_;
    bool is_given_up_ = false;
    Easy easy_;
    Multi multi_;
};

std::string Response::header(const std::string& name) const {
    const auto entry = headers.find(name);
    return entry == headers.end() ? "" : entry->second;
}

// libcurl loads certificates only for a handshake, so this begins one with a peer in this process.
// That needs no TLS library of our own. Without such a peer, the first request finds the fault.
std::optional<std::string> find_fault(const Pem& pem) {
    SilentPeer peer;
    if (!peer.port()) {
        return std::nullopt;
    }

    Request request;
    request.method = "GET";
    request.path = "/";
    request.timeout = 10s;
    request.on_waiting = [&peer] { peer.hang_up(); };

    Connection connection({}, std::make_shared<Pem>(pem));
    connection.exchange("https://127.0.0.1:" + std::to_string(*peer.port()), request, {});
    return connection.loading_fault();
}

std::optional<Url> parse_url(const std::string& text) {
    const std::unique_ptr<CURLU, Releaser<curl_url_cleanup>> url(allocated(curl_url()));
    if (!contains(text, "://") || curl_url_set(url.get(), CURLUPART_URL, text.c_str(), 0) != 0) {
        return std::nullopt;
    }

    const std::string credentials =
        url_part(url.get(), CURLUPART_USER) + url_part(url.get(), CURLUPART_PASSWORD);
    return Url{url_part(url.get(), CURLUPART_URL), url_part(url.get(), CURLUPART_SCHEME),
               url_part(url.get(), CURLUPART_PATH), !credentials.empty()};
}

Connections::Connections(Proxy proxy) : proxy_(std::move(proxy)) {}

Connections::~Connections() = default;

Response Connections::exchange(const std::string& node, const Request& request,
                               const Headers& headers, const std::shared_ptr<const Pem>& pem) {
    std::unique_ptr<Connection> connection = take(node, pem);
    Response response = connection->exchange(node, request, headers);

    const std::lock_guard lock(mutex_);
    std::vector<Idle>& idle = idle_by_node_[node];
    const Time now = Clock::now();
    const auto is_recent = [now](const Idle& entry) { return now - entry.since < surplus_age; };
    idle.erase(idle.begin(), std::find_if(idle.begin(), idle.end(), is_recent));

    if (response.failure && response.failure->is_timeout) {
        // What has silently cut this connection has probably cut the others too.
        idle.clear();
    } else if (!response.failure && idle.size() < idle_connections_max) {
        idle.push_back({std::move(connection), now});
    }
    return response;
}

void Connections::close_idle() {
    const std::lock_guard lock(mutex_);
    idle_by_node_.clear();
}

std::unique_ptr<Connection> Connections::take(const std::string& node,
                                              const std::shared_ptr<const Pem>& pem) {
    const std::lock_guard lock(mutex_);
    std::vector<Idle>& idle = idle_by_node_[node];
    while (!idle.empty()) {
        std::unique_ptr<Connection> connection = std::move(idle.back().connection);
        idle.pop_back();
        if (connection->uses(pem)) {
            return connection;
        }
    }
    return std::make_unique<Connection>(proxy_, pem);
}

}  // namespace millrace::detail
