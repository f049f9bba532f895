exports.handler = () => "hello";
