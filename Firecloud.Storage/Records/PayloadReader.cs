using Firecloud.Protocol.Model;

namespace Firecloud.Storage.Records;

/// <summary>Decodes the payload of a stored value, which is the part after the checksum.</summary>
internal delegate T PayloadReader<out T>(ref ByteReader reader);
