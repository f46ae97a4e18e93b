using Firecloud.Protocol.Cluster;

namespace Firecloud.Host.Doctor;

/// <summary>Reports certificates and revocation lists that have expired or expire soon.</summary>
internal static class TlsChecks
{
    // How long before expiry a warning is reported, matching the alerts in deploy/prometheus-alerts.yml. The period is shorter
    // for revocation lists, which are often valid for only a few days.
    private static readonly TimeSpan CertificateNotice = TimeSpan.FromDays(14);
    private static readonly TimeSpan RevocationListNotice = TimeSpan.FromHours(12);

    public static IEnumerable<Finding> FindExpiring(string address, TlsStatus? tls, long nowMs)
    {
        (string Subject, long? ExpiryMs, TimeSpan Notice)[] files =
        [
            ("A certificate in firecloud.security.tls.certificate", tls?.CertificateExpiryMs, CertificateNotice),
            ("A certificate in firecloud.security.tls.client-ca", tls?.ClientCaExpiryMs, CertificateNotice),
            ("A revocation list in firecloud.security.tls.client-crl", tls?.ClientCrlExpiryMs, RevocationListNotice),
        ];
        foreach (var (subject, expiryMs, notice) in files)
        {
            if (expiryMs is not { } timeMs || timeMs - nowMs >= notice.TotalMilliseconds)
                continue;
            yield return new Finding(
                address,
                $"{subject} {(timeMs < nowMs ? "expired" : "expires")} at {DateTimeOffset.FromUnixTimeMilliseconds(timeMs):u}.",
                "Replace the file with a renewed one. A running node loads the new file without a restart."
            );
        }
    }
}
