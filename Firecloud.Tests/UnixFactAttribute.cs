using Xunit;

namespace Firecloud.Tests;

/// <summary>Marks a test that is skipped on Windows.</summary>
internal sealed class UnixFactAttribute : FactAttribute
{
    /// <param name="feature">The feature that the test needs and that Windows lacks or restricts, such as "file modes".</param>
    public UnixFactAttribute(string feature) => Skip = OperatingSystem.IsWindows() ? $"The test needs Unix {feature}." : null;
}
